# Completion of shardstream for bash 3.2 and later.

_shardstream() {
  # Bash splits words at = and : too. Join the pieces that have no space between them.
  local rest=" ${COMP_LINE:0:COMP_POINT}" piece word words=()
  for piece in "${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
    if [[ $rest == [[:space:]]* ]]; then
      words[${#words[@]}]=
      rest=${rest#"${rest%%[![:space:]]*}"}
    fi
    words[${#words[@]} - 1]+=${rest:0:${#piece}}
    rest=${rest:${#piece}}
  done
  COMPREPLY=()
  while IFS=$'\t' read -r word _; do
    [[ $word == :files ]] && return # "-o default" completes files
    COMPREPLY+=("$word")
  done <<<"$("${1/#\~/$HOME}" complete -- "${words[@]:1}" 2>/dev/null)"
  [[ ${COMPREPLY[0]} ]] || COMPREPLY=()
  compopt +o default 2>/dev/null || true # bash 3.2 lacks compopt
}

complete -o default -F _shardstream shardstream
