#!/usr/bin/env bash
# usage: test/clients/install-sdks.sh VENV
#
# Installs the AWS CLI, boto3 and the JavaScript SDK for the end-to-end tests, unless their lock files are unchanged. If one of
# them can't be installed, it prints the reason and fails. The tests that need that client are then skipped.
set -uo pipefail
venv=$1
clients=$(dirname "$0")
pip=("$venv/bin/pip" install --quiet --disable-pip-version-check)
status=0

# A boto3 that has queues goes into a folder of its own, so that the older one stays tested.
install_python() {
  cat "$clients"/{python,queues}/requirements.txt | cmp -s - "$venv/installed" && return
  python3 -m venv --clear "$venv" || return
  "${pip[@]}" -r "$clients/python/requirements.txt" || return
  "${pip[@]}" --no-deps --target "$venv/queues" -r "$clients/queues/requirements.txt" || return
  cat "$clients"/{python,queues}/requirements.txt >"$venv/installed"
}

install_js() {
  cmp -s "$clients"/js/{package-lock.json,node_modules/installed} && return
  npm ci --prefix "$clients/js" --no-audit --no-fund --silent || return
  cp "$clients"/js/{package-lock.json,node_modules/installed}
}

if ! install_python >&2; then
  echo "python3 could not install the AWS CLI and boto3"
  status=1
fi
if ! install_js >&2; then
  echo "npm could not install the JavaScript SDK"
  status=1
fi
exit $status
