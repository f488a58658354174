#!/bin/sh
# Prints the licences and notices of all code of others that the program contains, on any of its platforms.
set -eu
go=${GO:-go}
export LC_ALL=C

section() {
  printf '\n======== %s\n\n' "$1"
  cat "$2"
}

packages=$(for target in linux/amd64 linux/arm64 darwin/amd64 darwin/arm64; do
  GOOS=${target%/*} GOARCH=${target#*/} $go list -deps \
    -f '{{if and .Module (not .Module.Main)}}{{.Module.Path}}@{{.Module.Version}}|{{.Module.Dir}}|{{.Dir}}{{end}}' ./cmd/shardstream || exit
done)

echo 'Shardstream contains the following software. "go mod download MODULE@VERSION" fetches the source of a Go module.'
section 'The Go standard library' "$($go env GOROOT)/LICENSE"
# A package may have a licence of its own, so look in each folder between the package and its module.
echo "$packages" | while IFS='|' read -r module root dir; do
  while [ ${#dir} -ge ${#root} ]; do
    for file in "$dir"/LICEN[CS]E* "$dir"/[Ll]icen[cs]e "$dir"/[Ll]icen[cs]e.* "$dir"/COPYING* "$dir"/NOTICE* "$dir"/PATENTS*; do
      if [ -f "$file" ] && [ "${file##*.}" != go ]; then echo "$module${file#"$root"}|$file"; fi
    done
    dir=${dir%/*}
  done
done | sort -u | while IFS='|' read -r name file; do section "$name" "$file"; done
section 'The libraries of the console' gateway/console/assets/licences.txt
