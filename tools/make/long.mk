# The long forms of the tests.

.PHONY: test-long mutant-names fuzz fuzz-targets
## * Run the repetitions that `make test` leaves out. The parts that take hours or need root run only on request.
test-long:
	@$(MAKE) -k -j1 $(call parts,repeats e2e)

## The suites of `make test` with all their seeds, rounds and sizes, and the race detector (half an hour).
test-long.repeats:
	@$(MAKE) --no-print-directory test SHORT= JOBS=1 ONLY=unit,conformance,console,cluster,chaos,model,sweep,race,releases

## The long form of the end-to-end tests: 100 rounds of kill -9, larger inputs (about ten minutes).
test-long.e2e: clients
	SHARDSTREAM_KILL_ROUNDS=100 SHARDSTREAM_LOG_LINES=1000000 $(GO) test -v -count=1 -timeout 60m ./test/e2e

ROUNDS ?= 5
## Lose disks, zones and streams under load, recover or restore, and count the records (five minutes).
test-long.disasters:
	$(GO) list -deps -test ./cmd/shardstream ./internal/bucket ./test/cluster >/dev/null # downloads the modules
	SHARDSTREAM_ROUNDS=$(ROUNDS) $(OWN_NETWORK) test/with_s3.sh $(GO) test -v -count=1 -timeout 60m \
	  -run 'TestBuckets|TestDisasters|TestDeletedStream' ./internal/bucket ./test/cluster

# Needs root. SHARDSTREAM_MINUTES shortens the three runs without a fault.
## Measure the recovery from slow, lossy and cut links, and check for false alarms (40 minutes).
test-long.links:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m -run 'TestLinks.*$(RUN)' ./test/cluster

## Replay 48 and 480 archived shards with each kind of reader. It needs 12 GB of disk.
test-long.replays:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m -run 'TestWideReplays' ./test/cluster

# Needs root and the memory controller of cgroups.
## Overload servers that have the chart's memory limits with readers.
test-long.overload:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -run 'TestOverload' ./test/cluster

# PROGRAM is the absolute path of another binary to measure. RUN selects floods.
## Flood the API without a key, and print memory and the latency of good clients (two minutes).
test-long.floods:
	SHARDSTREAM_LONG=1 SHARDSTREAM_PROGRAM=$(PROGRAM) $(GO) test -v -count=1 -timeout 20m -run 'TestFloods/$(RUN)' ./test/flood

# Needs root, because it makes network namespaces and mounts. It prints its seed. CHAOS passes flags, such as
# CHAOS='--queues --leases --report other.html'. CHAOS=--help lists them.
HOURS ?= 0.5
## Break clusters in every way for HOURS (half an hour), and check what clients saw. Report: chaos.html.
test-long.chaos: $(if $(UNKNOWN),,$(RELEASED)/shardstream-$(PREVIOUS)) | build
	$(GO) run ./test/chaos/cmd/shardstream-chaos --program $(abspath $(BIN)) --hours $(HOURS) --report chaos.html $(if $^,--before $^) $(CHAOS)

## Check that the part chaos detects builds that lack one protection each (under an hour).
test-long.saboteurs:
	$(GO) run ./test/chaos/cmd/shardstream-chaos --saboteurs all $(CHAOS)

# MUTANTS selects tests, and MUTATED their packages.
MUTANTS := Mutant
MUTATED  = $(call packages-with,^func Test.*Mutant)
## Check that the tests catch each build that lacks one rule (hours).
test-long.mutants:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -vet=off -p 1 -timeout 180m -run '$(MUTANTS)' $(MUTATED)

# With -short, the tests only check that each mutant fits the code, and print its fingerprint.
mutant-names:
	@SHARDSTREAM_FINGERPRINTS=1 $(GO) test -v -short -count=1 -vet=off -run '$(MUTANTS)' $(MUTATED)

AGE ?= 1h
## Run one cluster with all features for AGE (an hour), and check that nothing grows without a reason.
test-long.aging:
	SHARDSTREAM_AGING=$(AGE) $(GO) test -v -count=1 -timeout 0 ./test/aging

## 20 rounds per fault in both modes, 20,000 schedules, the model test, all mutants (about four hours).
test-long.soak: build
	set -e; for mode in all two; do \
	  SHARDSTREAM_ACKNOWLEDGE=$$mode SHARDSTREAM_LONG=1 SHARDSTREAM_ROUNDS=20 $(GO) test -v -count=1 -timeout 120m ./test/cluster; \
	  SHARDSTREAM_ACKNOWLEDGE=$$mode $(GO) test -v -count=1 -timeout 20m ./test/chaos; \
	done
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 180m ./test/sim
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 120m ./test/model
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 20m -run '^TestSweep$$' ./broker/recordlog
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m ./test/sweep
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 60m ./gateway/channels/rounds ./gateway/mappings/pump ./gateway/mirrors/copier -runs=2000
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 120m ./broker ./broker/founding ./gateway ./gateway/channels/iceberg ./test/chaos/powerfs
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -run TestWorkSurvives ./test/e2e
	$(RACE_ENV) $(GO) test $(RACE) -count=1 -timeout 60m ./test/chaos/powerfs $$($(UNITS) | grep -vE '/(metadata|placement.*|test/sim)$$')
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 60m ./broker/recordlog ./raftfsm ./test/conformance

FUZZTIME ?= 20s
FUZZ      = $(shell git grep --no-index --exclude-standard -o '^func Fuzz[A-Za-z0-9_]*' -- '*_test.go' | sed 's|/[^/]*:.*func |:|')
## Run each fuzz target for FUZZTIME (20s). FUZZ=stream:FuzzBatch selects one.
fuzz:
	@set -e; for target in $(FUZZ); do \
	  echo "$$target"; $(GO) test -run '^$$' -fuzz "^$${target#*:}$$" -fuzztime $(FUZZTIME) "./$${target%:*}"; \
	done

fuzz-targets:
	@printf '%s\n' $(FUZZ)
