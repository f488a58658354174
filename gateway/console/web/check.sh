#!/usr/bin/env bash
# usage: gateway/console/web/check.sh DIR
#
# Checks the console's types, format and size. It builds the console in DIR, and compares that with the committed assets.
set -euo pipefail
cd "$(dirname "$0")"
limit=150000

size=$(gzip -c ../assets/* | wc -c)
echo "The console has $size bytes with gzip. The limit is $limit."
((size < limit))

npm run --silent check
npm run --silent build -- --outDir "$1"
if ! diff -rq "$1" ../assets; then
  echo "The console's assets are stale (make generate ONLY=console)."
  exit 1
fi
