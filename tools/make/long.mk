# The tests that take long, the release gate and the nightly rotation. test/README.md says what each needs.

# A test that calls form.Alone runs only in its part, which selects it by the first word of its name.
LONG = SHARDSTREAM_LONG=1 SHARDSTREAM_PART=$@ GOFLAGS="$$GOFLAGS -tags=$(TAGS)" $(GO) test -v -count=1 -vet=off -timeout 0

test-long: ## * Run the tests with all their seeds, rounds and sizes (hours). IN selects packages.
	+@$(call with-summary,-j1 $(call parts,soak))

test-long.soak: testing clients ## The long form of the Go tests, without the mutants. ARGS passes flags, such as -from=SEED.
	@SHARDSTREAM_LONG=1 $(GOTEST) -count=1 -p 1 -timeout 0 -skip Mutant $(or $(IN),$(call packages-with,form\.(Long|Size))) $(ARGS)

test-long.disasters: modules ## Lose disks, zones and streams under load, recover or restore, and count the records (five minutes).
	SHARDSTREAM_ROUNDS=$(or $(ROUNDS),5) $(OWN_NETWORK) test/with_s3.sh $(GO) test -v -count=1 -timeout 60m -run ^TestDisaster ./test/cluster
	$(OWN_NETWORK) test/with_s3.sh $(GO) test -v -count=1 -run ^TestBuckets ./internal/bucket

test-long.links: ## Measure the recovery from bad links and slow disks, and check for false alarms (root, an hour).
	$(LONG) -run '^TestLinks.*$(RUN)' ./test/cluster

test-long.large: ## Put to 30 brokers, kill a zone, and starve all servers of CPU time for a minute (three minutes).
	$(LONG) -run ^TestLargeCluster ./test/cluster

test-long.replays: ## Replay 48 and 480 archived shards with each kind of reader (12 GB of disk).
	$(LONG) -run ^TestWideReplays ./test/cluster

test-long.overload: ## Overload servers that have the chart's memory limits with readers (root, cgroups).
	$(LONG) -run ^TestOverload ./test/cluster

RUN_CHAOS = $(GO) run ./test/faults/chaos/cmd/shardstream-chaos
test-long.chaos: testing $(BEFORE) ## Break clusters in every way for HOURS (0.5), and write chaos.html (root). CHAOS=--help lists flags.
	$(RUN_CHAOS) --program $(CHECKED) --hours $(or $(HOURS),0.5) --report chaos.html $(BEFORE:%=--before %) $(CHAOS)

test-long.saboteurs: ## Check that the part chaos detects builds that lack one protection each (root, under an hour).
	$(RUN_CHAOS) --saboteurs all $(CHAOS)

# The mutation tests build their own programs, so their suites need not build the intact one.
MUTANTS = -run '$(or $(RUN),Mutant)' $(or $(IN),$(call packages-with,^func Test.*Mutant))
test-long.mutants: ## Check that the tests catch each build that lacks one rule (hours).
	SHARDSTREAM_PROGRAM=unused $(LONG) -p 1 $(MUTANTS)

mutant-names:
	@SHARDSTREAM_PROGRAM=unused SHARDSTREAM_FINGERPRINTS=1 $(GO) test -v -short -count=1 -vet=off $(MUTANTS)

test-long.aging: ## Run one cluster with all features for AGE (1h), and check that nothing grows without a reason.
	SHARDSTREAM_AGING=$(or $(AGE),1h) $(GO) test -v -count=1 -timeout 0 ./test/cluster/aging

test-long.rehearsal: $(MINIO) ## Rehearse a bad week in production, with faults in the order of SEED (root, ten minutes).
	$(WITH_LAKE) SHARDSTREAM_REHEARSAL=$(or $(SEED),1) PATH="$$PATH:/usr/sbin" $(GO) test -v -count=1 -timeout 30m ./test/cluster/rehearsal

# By default, Go spends up to a minute minimizing each new input, which would leave a short run no time to fuzz.
FUZZ = $(shell git grep --no-index --exclude-standard -o '^func Fuzz[A-Za-z0-9_]*' -- '*_test.go' | sed 's|/[^/]*:.*func |:|')
fuzz: ## Run each fuzz target for FUZZTIME (20s). FUZZ=stream:FuzzBatch selects one.
	@set -ex; for target in $(FUZZ); do \
	  $(GO) test -run '^$$' -fuzz "^$${target#*:}$$" -fuzztime $(or $(FUZZTIME),20s) -fuzzminimizetime 100x "./$${target%:*}"; \
	done

# `go run` would not pass signals on.
qualify: ## * Run the release gate on this commit, or continue that run (root; at most 150 minutes). ONLY=table only prints the results.
	@$(GO) build -o bin/qualify ./test/qualify && exec bin/qualify -only '$(ONLY)' $(KEEP:%=-keep=%)

nightly: ## * Run the stalest slice of the suites that are not in the gate, with new seeds (root; hours).
	@$(GO) build -o bin/qualify ./test/qualify && exec bin/qualify -nightly -only '$(ONLY)'
