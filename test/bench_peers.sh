#!/bin/sh
# Measures this build and two other Kinesis servers, one after the other, and prints a table
# of records per second. Needs npm and python3.
set -eu
bin=$1
duration=$2
dir=$3
mkdir -p "$dir"
test -x "$dir/node_modules/.bin/kinesalite" || npm install --silent --no-audit --no-fund --prefix "$dir" kinesalite@3.3.3
test -x "$dir/venv/bin/moto_server" || { python3 -m venv "$dir/venv" && "$dir/venv/bin/pip" install --quiet 'moto[server]==5.2.0'; }
port=4591
url=http://127.0.0.1:$port
export AWS_ACCESS_KEY_ID=dev AWS_SECRET_ACCESS_KEY=dev

# row NAME COMMAND...: starts a server, measures it, and prints a row of the table.
row() {
  name=$1
  shift
  "$@" >/dev/null 2>&1 &
  server=$!
  trap 'kill $server 2>/dev/null || true' EXIT
  until curl --silent --output /dev/null "$url"; do kill -0 $server; sleep 0.1; done
  printf '| %s |' "$name"
  for load in 'put --connections 1' 'put --connections 16' 'put-batch --batch 100' 'put-batch --batch 500'; do
    # shellcheck disable=SC2086
    printf ' %s |' "$("$bin" bench $load --shards 4 --endpoint $url --duration "$duration" | awk '$1 == "records" { print $3 }')"
  done
  echo
  kill $server
  wait $server 2>/dev/null || true
}

echo "| | PutRecord, 1 connection | PutRecord, 16 connections | PutRecords of 100 | PutRecords of 500 |"
echo "| --- | ---: | ---: | ---: | ---: |"
row "Shardstream, every record synced to disk" "$bin" dev --ephemeral --listen 127.0.0.1:$port --grpc-listen 127.0.0.1:0 --transition-delay 0s
row "kinesalite, in memory" "$dir/node_modules/.bin/kinesalite" --port $port --createStreamMs 0 --deleteStreamMs 0
row "moto, in memory" "$dir/venv/bin/moto_server" -p $port
