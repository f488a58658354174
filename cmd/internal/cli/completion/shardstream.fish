# Completion of shardstream for fish.

function __shardstream_complete
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -l program (string replace -r '^~' $HOME -- $words[1])
    set -e words[1]
    set -l flag (string match -r -- '^--[^=]*=' "$last")
    string join \n -- "$flag"($program complete -- $words "$last" 2>/dev/null)
end

complete -c shardstream -f -a '(__shardstream_complete | string match -v "*:files")'
complete -c shardstream -F -n '__shardstream_complete | string match -q "*:files"'
