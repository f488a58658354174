#!/usr/bin/env bash
# usage: test/clients/lambda/install-emulator.sh
#
# Builds AWS's runtime interface emulator into .cache/clients/lambda-emulator.
set -euo pipefail
version=v0.0.0-20261030222936-bef5c4ba774d

root=$(cd "$(dirname "$0")/../../.." && pwd)
GOBIN="$root/.cache/clients/lambda-emulator" go install "github.com/aws/aws-lambda-runtime-interface-emulator/cmd/aws-lambda-rie@$version"
