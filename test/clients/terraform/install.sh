#!/usr/bin/env bash
# usage: test/clients/terraform/install.sh
#
# Installs OpenTofu and the AWS provider from conda-forge into .cache/clients/terraform.
# It does nothing if they are there.
set -euo pipefail
opentofu=1.11.5
provider=6.46.0
packages="opentofu=$opentofu terraform-provider-aws=$provider"

dir=$(cd "$(dirname "$0")/../../.." && mkdir -p .cache/clients && cd -P .cache/clients && pwd)/terraform
if [ "$(cat "$dir/packages" 2>/dev/null)" = "$packages" ]; then
  exit
fi
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge $packages
echo "$packages" >"$dir/packages"
