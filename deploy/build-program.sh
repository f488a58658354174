#!/bin/sh
# Builds bin/shardstream for this machine, when pip or npm installs from the repository. They may have no make.
set -eu
if ! command -v go >/dev/null; then
  echo 'Shardstream needs Go to install from its repository: put Go (https://go.dev/dl) on your PATH, or install a released package.' >&2
  exit 1
fi
# Go's default would fail in another user's clone.
if git rev-parse HEAD >/dev/null 2>&1; then vcs=auto; else vcs=false; fi
GOOS=$(go env GOHOSTOS) GOARCH=$(go env GOHOSTARCH) GOWORK=off CGO_ENABLED=0 \
  go build -trimpath -buildvcs=$vcs -ldflags '-s -w' -o bin/shardstream ./cmd/shardstream
