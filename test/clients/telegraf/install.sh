#!/usr/bin/env bash
# usage: test/clients/telegraf/install.sh
#
# Builds Telegraf into .cache/clients/telegraf. It does nothing if the program is there.
set -euo pipefail
version=v1.37.2
# With all of its plugins, Telegraf takes many times as long to build.
plugins=inputs.kinesis_consumer,outputs.kinesis,outputs.file,parsers.value,serializers.influx

dir=$(cd "$(dirname "$0")/../../.." && mkdir -p .cache/clients && cd -P .cache/clients && pwd)/telegraf
if [ "$(cat "$dir/build" 2>/dev/null)" = "$version $plugins" ]; then
  exit
fi
rm -rf "$dir"
GOBIN="$dir/bin" go install -tags "custom,$plugins" "github.com/influxdata/telegraf/cmd/telegraf@$version"
echo "$version $plugins" >"$dir/build"
