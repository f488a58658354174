#!/usr/bin/env bash
# usage: test/clients/install.sh [NAME...]
#
# Installs the client libraries that test/e2e/realclients runs, in the versions that
# their lock files and pom.xml files name. Without names, it installs all
# components. For each component it writes one of two files into .cache/clients:
#   NAME.installed   a checksum of the component's sources; as long as they stay
#                    the same, the next run skips the component
#   NAME.missing     why it couldn't be installed; the tests give this as the
#                    reason when they skip
set -uo pipefail
cd "$(dirname "$0")"
wanted=$*
state=../../.cache/clients
mkdir -p $state
state=$(cd $state && pwd)

# component NAME PROGRAMS SOURCES COMMAND... runs the command, which installs the
# component. It does nothing if the SOURCES (files and folders) haven't changed
# since they were installed, and gives up if one of the PROGRAMS isn't there.
component() {
  local name=$1 programs=$2 sources=$3 sum program
  shift 3
  if [[ -n $wanted && " $wanted " != *" $name "* ]]; then
    return
  fi
  sum=$(find $sources \( -name node_modules -o -name target -o -name bin \) -prune -o -type f -print0 | sort -z | xargs -0 cat | sha256sum)
  # These commands install into the tree, and several trees can share one .cache.
  case $1 in maven | npm_ci | go_build) sum+=" $PWD" ;; esac
  if [ "$(cat "$state/$name.installed" 2>/dev/null)" = "$sum" ]; then
    return
  fi
  rm -f "$state/$name.installed" "$state/$name.missing"
  for program in $programs; do
    if ! command -v "$program" >/dev/null; then
      missing "$name" "$program is not installed"
      return
    fi
  done
  echo "installing $name"
  if "$@" >"$state/$name.out" 2>&1; then
    echo "$sum" >"$state/$name.installed"
  else
    missing "$name" "$name could not be installed: $(sed 's/\x1b\[[0-9;]*m//g; s/^\[ERROR\] //' "$state/$name.out" \
      | grep -iE 'error|could not|failed' | head -1 | cut -c1-240)"
  fi
}

missing() {
  echo "$2" >"$state/$1.missing"
  echo "NOTE: $2"
}

maven() { mvn -B -q -f java/pom.xml -pl "$1" clean package; }
npm_ci() { (cd "$1" && npm ci --no-audit --no-fund --silent); }
go_build() { (cd go && go build -o bin/ "./$1"); }
venv() { # NAME: creates .cache/clients/NAME with the packages of NAME/requirements.txt
  rm -rf "${state:?}/$1" && python3 -m venv "$state/$1" \
    && "$state/$1/bin/pip" install --quiet --disable-pip-version-check -r "$1/requirements.txt"
}

component sdk2 "java mvn" "java/pom.xml java/sdk2" maven sdk2
component queues-java "java mvn" "java/pom.xml java/queues java/sdk2" maven queues
component queues-js "node npm" queues/package-lock.json npm_ci queues
component kcl3 "java mvn" "java/pom.xml java/kcl3 java/kcl" maven kcl3
component kcl2 "java mvn" "java/pom.xml java/kcl2 java/kcl" maven kcl2
component kpl "java mvn" "java/pom.xml java/kpl" maven kpl
component kcl1 "java mvn" "java/pom.xml java/kcl1" maven kcl1
component vmware go "go/go.mod go/go.sum go/events go/vmware" go_build vmware
component harlow go "go/go.mod go/go.sum go/events go/harlow" go_build harlow
component node "node npm" node npm_ci node
component multilang "java mvn node" "java/pom.xml java/multilang" maven multilang
component async python3 async/requirements.txt venv async
component async-dynamodb python3 async-dynamodb/requirements.txt venv async-dynamodb # needs an older botocore
component lambda python3 "lambda/requirements.txt ../../examples/clicks/requirements.txt" venv lambda
component lambda-emulator go lambda/install-emulator.sh lambda/install-emulator.sh
component lambda-go go "go/go.mod go/go.sum go/lambda" go_build lambda
component lambda-node "micromamba cmake make g++" "lambda/install-node.sh lambda/package-lock.json" lambda/install-node.sh
component terraform micromamba terraform/install.sh terraform/install.sh
component telegraf go telegraf/install.sh telegraf/install.sh
for framework in flink spring camel beam spark; do
  component $framework "java mvn" "java/pom.xml java/$framework" maven $framework
done
