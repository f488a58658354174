# The benchmarks. test/bench/README.md explains them. QUICK=1 only checks that a part works, and its figures mean nothing.

MEASURE = SHARDSTREAM_MEASURE=1 SHARDSTREAM_LONG=$(if $(QUICK),,1) $(GO) test -v -count=1 -vet=off -timeout 0

bench: ## * Measure puts, reads and the time from put to read. Other parts compare, and measure single features.
	@$(MAKE) -j1 $(call parts,node)

bench.node: build ## Measure put, get and end-to-end on this machine, with a temporary data directory.
	@test/bench/bench.sh $(BIN) $(or $(BENCHTIME),$(if $(QUICK),500ms,10s))

bench.deployed: ## Measure five workloads in three zones beside the previous release and JetStream (root, 3.5 hours with KAFKA=1).
bench.compare: ## Measure puts, a stalling disk and a burst without TLS, beside JetStream and emulators (20 minutes).
bench.compression: ## Measure the compression of real JSON beside JetStream, and the memory of readers (15 minutes, 11 GB).
bench.volumes: ## Check how puts, reads and repairs share slow volumes (root, FUSE, loop devices, 35 minutes, 8 GB).
bench.deployed bench.compare bench.compression bench.volumes: bench.%: build $(BEFORE)
	@GO=$(GO) QUICK=$(QUICK) KAFKA=$(KAFKA) exec test/bench/compare.sh $* $(BIN) '$(BEFORE)' $(CACHE) $(COMPARE)

bench.growth: build $(call release,ba39108) ## Measure how costs grow with shards, streams, stored bytes, age and brokers (45 minutes, 6 GB).
	$(GO) build -o bin/growth ./test/bench/growth
	@exec bin/growth -shardstream $(BIN) -release '$(call release,ba39108)' $(if $(QUICK),-quick) $(GROWTH)
	$(if $(GROWTH),,$(MEASURE) -run ^TestBubbleGrowth ./broker)

bench.queues: build $(CACHE)/nats.installed ## Measure queues on one node, three nodes and JetStream (five minutes).
	$(GO) run ./test/bench/queues -shardstream $(BIN) -nats-server $(CACHE)/peers/nats-server $(if $(QUICK),-duration 200ms -idle 100 -long-poll 2s)

bench.leases: build ## Measure the lease store with 50,000 leases, and puts and failovers beside it (four minutes).
	$(GO) run ./test/bench/queues -shardstream $(BIN) -leases $(if $(QUICK),-duration 1s -few-leases,-duration 15s)

bench.commands: build $(BEFORE) ## Time put, an import, tail and search, and compare put with the previous release (two minutes).
	$(GO) run ./test/bench/commands -shardstream $(BIN) -before '$(BEFORE)' $(if $(QUICK),-records 5000 -rounds 1)

bench.failover: ## Measure failovers, busy and idle clusters, the audit log and more (an hour). RUN=Failover selects one.
	$(MEASURE) -run '^TestMeasure$(RUN)' -skip ^TestMeasureLake ./test/cluster

bench.dev: ## Measure the start, a restart, a search and an export on one node (ten minutes, 6 GB). RUN=Search selects one.
	$(MEASURE) -run '^TestMeasure$(RUN)' ./test/e2e

bench.lake: $(CACHE)/versitygw.installed ## Measure what a channel costs puts, and reads of a large archive (root, 30 GB, 20 minutes).
	$(WITH_LAKE) $(MEASURE) -run '^TestMeasureLake$(RUN)' ./test/cluster

bench.go: ## Run the Benchmark functions of all Go packages.
	$(GO) test -vet=off -run '^$$' -bench '$(or $(RUN),.)' $(if $(QUICK),-benchtime 1x) $(call packages-with,^func Benchmark)

bench.console: build $(WEB_MODULES) ## Measure what the console's views cost with 2,000 shards and with 5,000 streams (nine minutes).
	$(if $(QUICK),SHARDSTREAM_SECONDS=1) node --test-reporter=spec $(WEB)/test/cost.mjs
	$(if $(QUICK),SHARDSTREAM_SECONDS=1 SHARDSTREAM_STREAMS=200) node --test-reporter=spec $(WEB)/test/overview-cost.mjs
