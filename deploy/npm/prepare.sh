#!/bin/sh
# Builds the program and the library for an install from the repository. npm runs this at the root of its clone, twice.
set -eu
sh deploy/build-program.sh
cd deploy/npm
# The outer npm passes its settings on, such as --global and --include=dev.
test -x node_modules/.bin/tsc \
  || npm ci --prefix . --global=false --include=prod --omit=dev --ignore-scripts --no-audit --no-fund --loglevel error
node_modules/.bin/tsc --outDir ../../lib
