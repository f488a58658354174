#!/usr/bin/env bash
# usage: test/clients/terraform/install.sh
#
# Installs OpenTofu and the AWS provider from conda-forge into .cache/clients/terraform.
# It does nothing if they are there.
set -euo pipefail
packages="opentofu=1.11.5 terraform-provider-aws=6.46.0"

dir=$(cd "$(dirname "$0")/../../.." && mkdir -p .cache/clients && cd -P .cache/clients && pwd)/terraform
if [ "$(cat "$dir/packages" 2>/dev/null)" = "$packages" ]; then
  exit
fi
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge $packages
echo "$packages" >"$dir/packages"
