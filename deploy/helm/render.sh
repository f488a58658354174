#!/bin/sh
# Renders the plain manifests from the chart. Run it as `make generate ONLY=manifests`.
set -eu
cd "$(dirname "$0")/.."

# render TEMPLATE FOLDER [FLAG...]
render() {
	template=$1 folder=$2
	shift 2
	objects=$(helm template shardstream helm/shardstream --namespace shardstream --kube-version 1.30.0 --show-only "templates/$template" "$@")
	{
		echo "# \`make generate ONLY=manifests\` renders this file from deploy/helm/shardstream. Do not edit it."
		echo "$objects" | sed -e 1d -e '/^# Source: /d' -e '/^$/d'
	} >"$folder/$template"
}

for name in broker gateway operator networkpolicy; do
	render $name.yaml kubernetes
done
render certificates.yaml cert-manager --set tls.issuer=cert-manager

# With these sums, test/packaging/deploy notices stale files without Helm.
export LC_ALL=C
sha256sum helm/render.sh helm/shardstream/values.yaml helm/shardstream/templates/*.* \
	cert-manager/certificates.yaml kubernetes/broker.yaml kubernetes/gateway.yaml kubernetes/networkpolicy.yaml kubernetes/operator.yaml >helm/rendered.sum
