#!/usr/bin/env bash
# usage: test/clients/lambda/install-node.sh
#
# Installs Lambda's runtime client for Node.js into .cache/clients/lambda-node, with a Node.js from
# conda-forge that is new enough for it. The client compiles curl, which takes some minutes.
set -euo pipefail
nodejs=22.22.3

cd "$(dirname "$0")"
dir=$(mkdir -p ../../../.cache/clients && cd -P ../../../.cache/clients && pwd)/lambda-node
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge nodejs=$nodejs
cp package.json package-lock.json "$dir"
cd "$dir"
# With nodedir, node-gyp downloads no headers. Those of libuv are not beside them.
PATH=$dir/bin:$PATH npm_config_nodedir=$dir CPLUS_INCLUDE_PATH=$dir/include CFLAGS=-O0 npm ci --no-audit --no-fund
