# The long forms of the tests.

.PHONY: test-long mutant-names fuzz fuzz-targets
## * Run the repetitions that `make test` leaves out. The parts that take hours or need root run only on request.
test-long:
	@$(MAKE) -k -j1 $(call parts,repeats e2e)

REPEATS := unit conformance console readers cluster chaos model sweep race releases
## The suites of `make test` with all their seeds, rounds and sizes, and the race detector (half an hour).
test-long.repeats:
	@$(MAKE) --no-print-directory test SHORT= JOBS=1 ONLY='$(REPEATS)'

## The long form of the end-to-end tests: 100 rounds of kill -9, larger inputs (about ten minutes).
test-long.e2e:
	SHARDSTREAM_KILL_ROUNDS=100 SHARDSTREAM_LOG_LINES=1000000 \
	  $(MAKE) --no-print-directory test SHORT= ONLY=e2e FORMAT=$(or $(FORMAT),standard-verbose)

ROUNDS ?= 5
## Lose disks, zones and streams under load, recover or restore, and count the records (five minutes).
test-long.disasters:
	$(GO) list -deps -test ./cmd/shardstream ./internal/bucket ./test/cluster >/dev/null # downloads the modules
	SHARDSTREAM_ROUNDS=$(ROUNDS) $(OWN_NETWORK) test/with_s3.sh $(GO) test -v -count=1 -timeout 60m \
	  -run 'TestBuckets|TestDisasters|TestDeletedStream|TestRestoreOneStream' ./internal/bucket ./test/cluster

## Follow the disaster recovery page, and kill either site during each step.
test-long.failback:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m -run 'TestKillDuringEachStep' ./test/cluster/failback

# Unless you set SEED, the test chooses its first seed.
## Run the disaster recovery page's commands with an operator's mistakes, from 20 seeds (about three minutes).
test-long.sites:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 30m ./test/faults/model/sites $(if $(filter-out file,$(origin SEED)),-from=$(SEED))

# Needs root. SHARDSTREAM_MINUTES shortens the three runs without a fault.
## Measure the recovery from bad links and slow disks, and check for false alarms (an hour).
test-long.links:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 90m -run 'TestLinks.*$(RUN)' ./test/cluster

# SHARDSTREAM_BUSY_PROCESSES sets how many processes starve the servers.
## Put to 30 brokers, kill a zone, and starve all servers of CPU time for a minute (three minutes).
test-long.large:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 30m -run 'TestLargeCluster' ./test/cluster

## Replay 48 and 480 archived shards with each kind of reader. It needs 12 GB of disk.
test-long.replays:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m -run 'TestWideReplays' ./test/cluster

# Needs root and the memory controller of cgroups.
## Overload servers that have the chart's memory limits with readers.
test-long.overload:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -run 'TestOverload' ./test/cluster

# PROGRAM is the absolute path of another binary to measure. RUN selects floods.
## Flood the API without a key, and print memory and the latency of good clients (four minutes).
test-long.floods:
	SHARDSTREAM_LONG=1 SHARDSTREAM_PROGRAM=$(PROGRAM) $(GO) test -v -count=1 -timeout 20m -run '(TestFloods|TestProducersBeyond)/$(RUN)' ./test/cluster/flood

# Needs root, because it makes network namespaces and mounts. It prints its seed. CHAOS passes flags, such as
# CHAOS='--queues --leases --report other.html'. CHAOS=--help lists them.
HOURS ?= 0.5
## Break clusters in every way for HOURS (half an hour), and check what clients saw. Report: chaos.html.
test-long.chaos: $(if $(UNKNOWN),,$(RELEASED)/shardstream-$(PREVIOUS)) | build
	$(GO) run ./test/faults/chaos/cmd/shardstream-chaos --program $(abspath $(BIN)) --hours $(HOURS) --report chaos.html $(if $^,--before $^) $(CHAOS)

## Check that the part chaos detects builds that lack one protection each (under an hour).
test-long.saboteurs:
	$(GO) run ./test/faults/chaos/cmd/shardstream-chaos --saboteurs all $(CHAOS)

# MUTANTS selects tests, and MUTATED their packages.
MUTANTS := Mutant
MUTATED  = $(call packages-with,^func Test.*Mutant)
## Check that the tests catch each build that lacks one rule (hours).
test-long.mutants:
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -vet=off -p 1 -timeout 180m -run '$(MUTANTS)' $(MUTATED)

# The mutation tests build their own programs. This keeps the model test and the sweep from also building the intact one.
test-long.mutants mutant-names: export SHARDSTREAM_PROGRAM := unused

# With -short, the tests only check that each mutant fits the code, and print its fingerprint.
mutant-names:
	@SHARDSTREAM_FINGERPRINTS=1 $(GO) test -v -short -count=1 -vet=off -run '$(MUTANTS)' $(MUTATED)

AGE ?= 1h
## Run one cluster with all features for AGE (an hour), and check that nothing grows without a reason.
test-long.aging:
	SHARDSTREAM_AGING=$(AGE) $(GO) test -v -count=1 -timeout 0 ./test/cluster/aging

# Needs root and haproxy. The test makes its own network namespaces.
SEED ?= 1
## Rehearse a bad week in production, with two faults at a time in the order of SEED (root; about ten minutes).
test-long.rehearsal: $(LAKE)/minio/bin/minio
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_REHEARSAL=$(SEED) PATH="$$PATH:/usr/sbin" $(GO) test -v -count=1 -timeout 30m ./test/cluster/rehearsal

FUZZTIME ?= 20s
FUZZ      = $(shell git grep --no-index --exclude-standard -o '^func Fuzz[A-Za-z0-9_]*' -- '*_test.go' | sed 's|/[^/]*:.*func |:|')
# By default, Go spends up to a minute minimizing each new input, which would leave a short run no time to fuzz.
## Run each fuzz target for FUZZTIME (20s). FUZZ=stream:FuzzBatch selects one.
fuzz:
	@set -e; for target in $(FUZZ); do \
	  echo "$$target"; $(GO) test -run '^$$' -fuzz "^$${target#*:}$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 100x "./$${target%:*}"; \
	done

fuzz-targets:
	@printf '%s\n' $(FUZZ)
