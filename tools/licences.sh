#!/bin/sh
# Prints the licence of each module that the program or its tests import. Fails if a module has no
# licence file, or a licence that is not listed here. It recognises a licence by one phrase, so read
# the licence of a new dependency too.
set -eu

licence() {
  case $(tr -s '[:space:],' ' ' <"$1" | tr '[:upper:]' '[:lower:]') in
  *'business source license'* | *'commons clause'* | *'server side public license'* | *'elastic license'*) echo REFUSED ;;
  *'mozilla public license version 2.0'*) echo MPL-2.0 ;; # its text mentions the GPL
  *'general public license'*) echo REFUSED ;;
  *'apache license version 2.0'*) echo Apache-2.0 ;;
  *'permission is hereby granted free of charge'*) echo MIT ;;
  *'redistribution and use in source and binary forms'*) echo BSD ;;
  *) echo REFUSED ;;
  esac
}

modules=$(${GO:-go} list -deps -test -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./...)
table=$(echo "$modules" | sort -u | while read -r module dir; do
  files=$(ls "$dir" | grep -iE '^(licen[cs]e|copying)') || echo "REFUSED $module (no licence file)"
  for file in $files; do
    echo "$(licence "$dir/$file") $module ($file)"
  done
done)
# Vite lists the libraries that it has bundled into the console, as "## NAME - VERSION (LICENCE)".
bundled=$(awk '/^## / { print ($NF ~ /^\((MIT|Apache-2.0|BSD-.-Clause)\)$/ ? substr($NF, 2, length($NF) - 2) : "REFUSED"), $2, "(console)" }' \
  gateway/console/assets/licences.txt)
table=$(printf '%s\n' "$table" "$bundled")
echo "$table" | sort
case $table in *REFUSED*)
  echo "Replace each REFUSED module. If its licence allows a release under Apache-2.0, add the licence to $0."
  exit 1
esac
