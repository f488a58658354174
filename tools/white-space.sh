#!/usr/bin/env bash
# Lists the committed text files that have white space at a line's end, a CRLF, or no final line end, and then fails.
set -uo pipefail
generated=(':!*.pb.go' ':!gateway/console/assets')
status=0

if git grep -nIE '[[:space:]]+$' -- "${generated[@]}"; then
  echo "These lines end with white space."
  status=1
fi
if git grep -lI $'\r' -- "${generated[@]}"; then
  echo "These files have a carriage return."
  status=1
fi
while IFS= read -r -d '' file; do
  if [[ -s $file && $(tail -c1 "$file") ]]; then
    echo "$file has no line end at its end."
    status=1
  fi
done < <(git ls-files -z -- ':!*/testdata/*' ':!*.png' "${generated[@]}")
exit $status
