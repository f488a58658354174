#!/usr/bin/env bash
# usage: tools/install.sh TOOL CACHE
#
# Installs a tool that tests, benchmarks or the site need below the directory CACHE. It does nothing if the tool's function in
# this file, and the files that pin its versions, are the same as at the last installation.
set -euo pipefail
cd "$(dirname "$0")/.."
tool=$1
mkdir -p "$2"
cache=$(cd "$2" && pwd)
lake=$cache/lake   # the servers and readers of test/harness/lake
peers=$cache/peers # the servers that the benchmarks compare with

case $tool in
oracles) pins="test/e2e/oracles/package-lock.json test/e2e/oracles/requirements.txt" ;;
lake-readers) pins="test/harness/lake/spark/pom.xml test/harness/lake/requirements.txt" ;;
kafka) pins=test/bench/kafka/pom.xml ;;
zensical) pins=tools/site/requirements.txt ;;
*) pins= ;;
esac

install_oracles() {
  mkdir -p "$cache/oracles"
  cp test/e2e/oracles/package*.json "$cache/oracles"
  npm ci --prefix "$cache/oracles" --no-audit --no-fund --silent
  python_packages "$cache/oracles/venv" test/e2e/oracles/requirements.txt
}

install_versitygw() { go_program "$lake" github.com/versity/versitygw/cmd/versitygw@v1.8.0; }

install_minio() { conda_packages "$lake/minio" minio-server=2025.01.20.14.49.07 minio-client=2025.08.13.08.35.41; }

install_catalogs() {
  mvn --quiet dependency:copy -DoutputDirectory="$lake" -Dartifact=org.apache.iceberg:iceberg-open-api:1.10.1
  mvn --quiet dependency:copy -DoutputDirectory="$lake" -Dartifact=org.projectnessie.nessie:nessie-quarkus:0.99.0:jar:runner
}

install_lake-readers() {
  jars "$lake/spark" test/harness/lake/spark/pom.xml
  python_packages "$lake/venv" test/harness/lake/requirements.txt
}

install_kubernetes() {
  conda_packages "$cache/kubernetes" kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4
}

install_zensical() { python_packages "$cache/zensical" tools/site/requirements.txt --no-deps; }

install_nats() { go_program "$peers" github.com/nats-io/nats-server/v2@v2.15.4; }

install_kafka() { jars "$peers/kafka" test/bench/kafka/pom.xml; }

install_kinesalite() { node_package "$peers/kinesalite" kinesalite@3.3.3; }

install_ferrokinesis() { cargo install --quiet --locked --root "$peers/ferrokinesis" --bin ferrokinesis ferrokinesis@0.7.0; }

install_datasets() { node_package "$peers/datasets" vega-datasets@3.2.1 --ignore-scripts; }

go_program() { GOBIN=$1 "${GO:-go}" install "$2"; }

node_package() { npm install --silent --no-audit --no-fund --prefix "$@"; }

python_packages() {
  python3 -m venv --clear "$1"
  "$1/bin/pip" install --quiet --disable-pip-version-check -r "${@:2}"
}

jars() {
  rm -rf "$1"
  mvn --quiet -f "$2" dependency:copy-dependencies -DoutputDirectory="$1"
}

conda_packages() {
  if ! command -v micromamba >/dev/null; then
    echo "$tool comes from conda-forge. Install micromamba first." >&2
    return 1
  fi
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$@"
}

if ! recipe=$(declare -f "install_$tool"); then
  echo "$0 does not know the tool \"$tool\"." >&2
  exit 2
fi
stamp=$cache/$tool.installed
sum=$(cat - $pins <<<"$recipe" | cksum)
if [[ $(cat "$stamp" 2>/dev/null) != "$sum" ]]; then
  echo "Installing $tool."
  rm -f "$stamp"
  "install_$tool"
  echo "$sum" >"$stamp"
fi
