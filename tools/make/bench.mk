# The benchmarks. docs/reference/performance.md has their results.

.PHONY: bench
## * Measure puts, reads and the time from put to read. Other parts compare, and measure single features.
bench:
	@$(MAKE) -j1 $(call parts,node)

# QUICK=1 only checks that a part works, in a minute or two. Its figures mean nothing.
QUICK_COMPARE     := -rounds 1 -duration 400ms -confirm 1s -journal-budget 8388608 -kafka-warm-up 0s -disk-turn 1s -settle 0s
QUICK.compare     := $(QUICK_COMPARE) -tables cluster,node,stall,burst,drain -only all,node,jetstream
QUICK.compression := $(QUICK_COMPARE) -only all,node,jetstream -memory-gb 0.4
QUICK.deployed    := $(QUICK_COMPARE) -tables pipeline,agents,shippers,aggregates,ingest,mixed,encrypted,keys,singles,latency,shards -only all -shards 4
QUICK.volumes     := $(QUICK_COMPARE) -only all -rebuild-mib 16 -volume-mib 16 -call-kb 50 -sustain 2s -enforce=false
QUICK.commands    := -records 5000 -rounds 1
QUICK.growth      := -quick
QUICK.queues      := -duration 200ms -idle 100 -long-poll 2s
QUICK.leases      := -duration 1s -few-leases
quick              = $(if $(QUICK),$(QUICK$(suffix $@)))

MEASURE = SHARDSTREAM_MEASURE=1 $(GO) test -v -count=1 -vet=off $(if $(QUICK),-short)

BENCHTIME ?= $(if $(QUICK),500ms,10s)
## Measure put, get and end-to-end on this machine, with a temporary data directory.
bench.node: build
	@./test/bench/bench.sh $(BIN) $(BENCHTIME)

# The servers that the benchmarks compare with. PEERS is the folder of their installations.
PEERS        ?= $(CACHE)/peers
NATS         := $(PEERS)/nats-v2.15.4/nats-server
KINESALITE   := $(PEERS)/kinesalite-3.3.3/node_modules/.bin/kinesalite
FERROKINESIS := $(PEERS)/ferrokinesis-0.7.0/bin/ferrokinesis
EARTHQUAKES  := $(PEERS)/vega-datasets-3.2.1/node_modules/vega-datasets/data/earthquakes.json
# KAFKA=1 adds Apache Kafka to the parts compare, compression, volumes and deployed. It needs Java 25 and Maven.
KAFKA_JARS   := $(if $(KAFKA),$(PEERS)/kafka/installed)

$(PEERS)/nats-%/nats-server:
	GOBIN=$(abspath $(@D)) $(GO) install github.com/nats-io/nats-server/v2@$*

$(PEERS)/kinesalite-%/node_modules/.bin/kinesalite:
	npm install --silent --no-audit --no-fund --prefix $(PEERS)/kinesalite-$* kinesalite@$*

$(PEERS)/ferrokinesis-%/bin/ferrokinesis:
	cargo install --quiet --locked --root $(PEERS)/ferrokinesis-$* --bin ferrokinesis ferrokinesis@$*

$(PEERS)/vega-datasets-%/node_modules/vega-datasets/data/earthquakes.json:
	npm install --silent --no-audit --no-fund --ignore-scripts --prefix $(PEERS)/vega-datasets-$* vega-datasets@$*

$(PEERS)/kafka/installed: test/bench/kafka/pom.xml
	rm -rf $(@D) && mvn --quiet -f $< dependency:copy-dependencies -DoutputDirectory=$(abspath $(@D))
	touch $@

# The releases that the benchmarks compare with. A clone without the releases' commits leaves them out.
BEFORE         ?= $(if $(UNKNOWN),,$(RELEASED)/shardstream-$(PREVIOUS))
GROWTH_RELEASE ?= $(if $(UNKNOWN),,$(RELEASED)/shardstream-ba39108)

bin/compare: build $(BEFORE) $(EARTHQUAKES) $(NATS) $(KAFKA_JARS)
	$(GO) build -o $@ ./test/bench/compare

# COMPARE and DEPLOYED pass flags, such as COMPARE='-tables cluster -only two,jetstream -rounds 1'. COMPARE=-help lists them.
RUN_COMPARE = exec bin/compare -shardstream $(BIN) -before '$(BEFORE)' -before-name "$(if $(BEFORE),$$($(BEFORE) version | awk '{ print $$2; exit }'))" \
  -features $(EARTHQUAKES) -nats-server $(NATS) -kafka '$(dir $(KAFKA_JARS))' $1 $(quick)

# TUNE=1 measures only the pipeline beside the previous release, with shorter confirmations. It takes about three minutes.
TUNING := -tables pipeline -only all$(if $(BEFORE),$(comma)before) -confirm 8s -rounds 2 -disk-turn 0s

## Measure five workloads in three zones beside the previous release and NATS JetStream (root, iptables, 3.5 hours with KAFKA=1).
bench.deployed: bin/compare
	@$(call RUN_COMPARE,$(if $(TUNE),$(TUNING))) $(DEPLOYED)

# An emulator that cannot be installed is left out.
## Measure puts, a stalling disk and a burst without TLS, beside NATS JetStream and ferrokinesis (20 minutes).
bench.compare: bin/compare
	$(if $(QUICK),,-@$(MAKE) -k -s --no-print-directory $(KINESALITE) $(FERROKINESIS))
	@$(call RUN_COMPARE,-tables cluster$(comma)node$(comma)stall$(comma)burst \
	  -kinesalite "$$(command -v $(KINESALITE))" -ferrokinesis "$$(command -v $(FERROKINESIS))") $(COMPARE)

## Measure the compression of real JSON beside NATS JetStream, and the memory of readers (15 minutes, 11 GB).
bench.compression: bin/compare
	@$(call RUN_COMPARE,-tables json$(comma)memory$(comma)memory-zeros) $(COMPARE)

# CASES selects cases, such as CASES=alone,replay. SUSTAIN shortens the five minutes of the case sustained, such as SUSTAIN=30s.
## Check how puts, reads and repairs share slow volumes (root, FUSE, loop devices, 35 minutes, 8 GB).
bench.volumes: bin/compare
	@$(call RUN_COMPARE,-tables volumes -rounds 1) $(if $(CASES),-cases $(CASES)) $(if $(SUSTAIN),-sustain $(SUSTAIN)) $(COMPARE)

# GROWTH passes flags, such as GROWTH='-only shards,age -short -profiles /tmp/profiles'. GROWTH=-help lists them.
# Without flags, the simulated clusters of broker/bubble_scale_test.go follow.
## Measure how costs grow with shards, streams, queues, channels, stored bytes, age and brokers (45 minutes, 6 GB).
bench.growth: build $(GROWTH_RELEASE)
	$(GO) build -o bin/growth ./test/bench/growth
	@exec bin/growth -shardstream $(BIN) -release '$(GROWTH_RELEASE)' $(quick) $(GROWTH)
	$(if $(GROWTH),,$(MEASURE) -timeout 1h -run TestBubbleGrowth ./broker)

## Measure queues with busy and idle workers on one node, three nodes and NATS JetStream (five minutes).
bench.queues: build $(NATS)
	$(GO) run ./test/bench/queues -shardstream $(BIN) -nats-server $(NATS) $(quick)

## Measure the lease store with 50,000 leases on one node and on three, and puts and failovers beside it (four minutes).
bench.leases: build
	$(GO) run ./test/bench/queues -shardstream $(BIN) -leases -duration 15s $(quick)

# PROGRAM is the absolute path of another binary to measure. RUN selects Failover, Busy or Idle, or a part
# such as Failover/two/silent.
FAILOVERS ?= $(if $(QUICK),1,100)
BUSY_SECONDS ?= $(if $(QUICK),2,600)
## Measure failovers in both modes, a cluster on starved cores, and an idle cluster (30 minutes).
bench.failover: build
	SHARDSTREAM_PROGRAM=$(or $(PROGRAM),$(if $(QUICK),$(abspath $(BIN)))) SHARDSTREAM_ROUNDS=$(FAILOVERS) SHARDSTREAM_SECONDS=$(BUSY_SECONDS) \
	  $(MEASURE) -timeout 0 -run '^TestMeasure$(RUN)' -skip '^TestMeasureLake' ./test/cluster

## Compare a search of 5 million records with a drain, and time puts beside it (6 GB, four minutes).
bench.search:
	$(MEASURE) -timeout 30m -run '^TestMeasureSearch$$' ./test/e2e

## Time put, an import, tail and search on 500,000 records, and compare put with the previous release (two minutes).
bench.commands: build $(BEFORE)
	$(GO) run ./test/bench/commands -shardstream $(BIN) -before '$(BEFORE)' $(quick)

## Measure the peak memory of an export and an import, at 100 MB and at 1 GB (4 GB of disk).
bench.export:
	$(MEASURE) -timeout 30m -run '^TestMeasureExport$$' ./test/e2e

## Measure what the audit log costs a gateway, with 1,000 streams and 100 access keys (two minutes).
bench.audit:
	$(MEASURE) -timeout 30m -run '^TestMeasureAudit$$' ./test/cluster
## Measure the start and the reset of `shardstream dev`.
bench.start:
	$(MEASURE) -run '^TestMeasureStart$$' ./test/e2e

## Measure a start after a clean stop with a full journal (3 GB of disk).
bench.restart:
	$(MEASURE) -run '^TestMeasureCleanRestart$$' ./test/e2e

## Run the Benchmark functions of all Go packages. RUN selects some.
bench.go:
	$(GO) test -vet=off -run '^$$' -bench '$(RUN)' $(if $(QUICK),-benchtime 1x) $(call packages-with,^func Benchmark)

## Measure what each view of the console costs with 2,000 shards, and the overview of 5,000 streams (nine minutes).
bench.console: build $(WEB)/node_modules/installed
	$(if $(QUICK),SHARDSTREAM_SECONDS=1) SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/cost.mjs
	$(if $(QUICK),SHARDSTREAM_SECONDS=1 SHARDSTREAM_STREAMS=200) SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/overview-cost.mjs

## Measure what a channel costs puts, and reads of an archive that is 100 times the disk (root, 30 GB, 20 minutes).
bench.lake: $(LAKE)/versitygw
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) $(MEASURE) -timeout 60m -run '^TestMeasureLake$(RUN)' ./test/cluster
