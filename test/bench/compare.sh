#!/usr/bin/env bash
# usage: test/bench/compare.sh PART PROGRAM BEFORE CACHE [FLAG...]
#
# Installs the peers, and runs test/bench/compare with the tables of one part of `make bench`. BEFORE is the program to compare
# with, or "". KAFKA=1 adds Apache Kafka, which needs Java 25 and Maven. QUICK=1 only checks that the part works.
set -euo pipefail
part=$1 program=$2 before=$3 cache=$4
shift 4
peers=$cache/peers

quick="-rounds 1 -duration 400ms -confirm 1s -journal-budget 8388608 -kafka-warm-up 0s -disk-turn 1s -settle 0s"
case $part in
deployed)
  flags=
  quick+=" -tables pipeline,agents,shippers,aggregates,ingest,mixed,encrypted,keys,singles,latency,shards -only all -shards 4"
  ;;
compare)
  flags="-tables cluster,node,stall,burst"
  quick+=" -tables cluster,node,stall,burst,drain -only all,node,jetstream"
  ;;
compression)
  flags="-tables json,memory,memory-zeros"
  quick+=" -only all,node,jetstream -memory-gb 0.4"
  ;;
volumes)
  flags="-tables volumes -rounds 1"
  quick+=" -only all -rebuild-mib 16 -volume-mib 16 -call-kb 50 -sustain 2s -enforce=false"
  ;;
esac

if [[ ${QUICK:-} ]]; then
  flags+=" $quick"
elif [[ $part == compare ]]; then # an emulator that can't be installed is left out
  tools/install.sh kinesalite "$cache" && flags+=" -kinesalite $peers/kinesalite/node_modules/.bin/kinesalite"
  tools/install.sh ferrokinesis "$cache" && flags+=" -ferrokinesis $peers/ferrokinesis/bin/ferrokinesis"
fi
if [[ ${KAFKA:-} ]]; then
  tools/install.sh kafka "$cache"
  flags+=" -kafka $peers/kafka"
fi
if [[ $before ]]; then
  flags+=" -before-name $("$before" version | awk 'NR == 1 { print $2 }')"
fi
tools/install.sh nats "$cache"
tools/install.sh datasets "$cache"

"${GO:-go}" build -o bin/compare ./test/bench/compare
exec bin/compare -shardstream "$program" -before "$before" -nats-server "$peers/nats-server" \
  -features "$peers/datasets/node_modules/vega-datasets/data/earthquakes.json" $flags "$@"
