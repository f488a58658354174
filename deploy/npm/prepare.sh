#!/bin/sh
# Builds the program and the library for an install from the repository. npm runs this at the root of its clone, twice.
set -eu
# With --global, npm links its temporary clone into the prefix, and then unpacks the package over the clone's own files.
if [ "${npm_config_global:-}" = true ] && [ -n "${_PACOTE_NO_PREPARE_:-}" ]; then
  echo 'npm cannot install Shardstream globally from a git URL: omit --global, or run "make install" in a clone.' >&2
  exit 1
fi
sh deploy/build-program.sh
cd deploy/npm
# The outer npm passes its settings on, such as --global and --include=dev.
test -x node_modules/.bin/tsc \
  || npm ci --prefix . --global=false --include=prod --omit=dev --ignore-scripts --no-audit --no-fund --loglevel error
node_modules/.bin/tsc --outDir ../../lib
