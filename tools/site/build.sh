#!/usr/bin/env bash
# usage: tools/site/build.sh CACHE OUT
#
# Builds the manual as a site in OUT. Zensical works on a copy, because it takes the folder .cache beside its settings for its own.
set -euo pipefail
cache=$1 out=$2
copy=$cache/site

rm -rf "$out" "$copy"
mkdir -p "$(dirname "$out")" "$copy"
cp -R docs tools/site/zensical.toml "$copy"
cp gateway/console/web/public/icon.svg tools/site/site.css "$copy/docs"
for page in docs/*/*.md; do
  sed -E -f tools/site/pipes.sed "$page" >"$copy/$page"
done
"$cache/zensical/bin/zensical" build --strict --config-file "$copy/zensical.toml"
mv "$copy/site" "$out"
echo "To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory $out"
