#compdef shardstream
# Completion of shardstream for zsh.

_shardstream() {
  local -a lines
  lines=(${(f)"$(${~words[1]} complete -- "${(@Q)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null)"})
  compset -P 1 '--*='
  if [[ $lines == :files ]]; then
    _files
  else
    lines=("${(@)lines//\\/\\\\}")
    lines=("${(@)lines/$'\t'/:}")
    _describe shardstream lines
  fi
}

if [[ $funcstack[1] == _shardstream ]]; then
  _shardstream "$@" # zsh has loaded this file from $fpath
else
  compdef _shardstream shardstream
fi
