# The soak: the longest forms of the tests. It leaves out what the other parts of `make test-long` run.

# SOAK selects steps, and `make list-SOAK` lists them.
SOAK := packages conformance workers broker race-broker race-gateway race-others cluster-two chaos-two \
  kills-all kills-two scaling-all scaling-two channels mappings mirrors sim-all sim-two sim-others sweep disasters-all disasters-two model

## 20 rounds per fault in both modes, 20,000 schedules, the model test, the race detector (hours). SOAK selects steps.
test-long.soak: build $(GOTESTSUM)
	+@$(call with-summary,--no-print-directory -j1 $(addprefix soak-,$(subst $(comma), ,$(SOAK))))

SOAK_FLAGS := -count=1 -timeout 120m -skip Mutant
SOAK_TEST   = SHARDSTREAM_LONG=1 $(GOTEST_EACH) $(SOAK_FLAGS)

# $(call long-forms,PACKAGES) runs the tests of each file that checks for the long form.
long-files = $(shell grep -lE 'SHARDSTREAM_LONG|long\(\)|longUnless' $(1:%=%/*_test.go))
long-forms = $(SOAK_TEST) -run "^($$(grep -ho '^func Test[A-Za-z0-9_]*' $(long-files) | cut -c6- | paste -sd'|' -))$$" $1

soak-packages:
	$(call long-forms,./broker/membership/founding ./broker/storage/recordlog ./gateway ./raftfsm ./test/faults/chaos/powerfs)

soak-broker:
	$(call long-forms,./broker)

# Unless you set SEED, the model test chooses its seeds.
soak-model:
	$(SOAK_TEST) ./test/faults/model $(if $(filter-out file,$(origin SEED)),-from=$(SEED))

soak-conformance:
	$(SOAK_TEST) ./test/e2e/conformance

soak-sweep:
	$(SOAK_TEST) ./test/faults/sweep

soak-workers:
	$(SOAK_TEST) -run TestWorkSurvives ./test/e2e

soak-channels:
	$(SOAK_TEST) -run '^TestEachRecordOnce$$' ./gateway/delivery/channels/rounds -runs=2000 -from=$(SEED)

soak-mappings:
	$(SOAK_TEST) -run '^TestSchedules$$' ./gateway/delivery/mappings/pump -runs=2000 -from=$(SEED)

soak-mirrors:
	$(SOAK_TEST) -run '^TestSchedules$$' ./gateway/delivery/mirrors/copier -runs=2000 -from=$(SEED)

# The simulation's seeds begin at SEED. SCHEDULES overrides their number. The tag adds the checks of internal/invariants.
SIM_FLAGS = -tags=invariants -from=$(SEED) $(addprefix -runs=,$(SCHEDULES))

soak-sim-all:
	$(SOAK_TEST) -run '^TestSchedules$$' ./test/faults/sim $(SIM_FLAGS)

soak-sim-two:
	$(SOAK_TEST) -run '^TestSchedulesWithTwo$$' ./test/faults/sim $(SIM_FLAGS)

soak-sim-others:
	$(SOAK_TEST) -skip 'Mutant|^TestSchedules(WithTwo)?$$' ./test/faults/sim $(SIM_FLAGS)

# The cluster tests that have a long form run in both acknowledgement modes.
SOAK_KILLS     := TestClusterSurvivesKills|TestSubscriptionsSurviveKills|TestRollingRestart|TestMappingsUnderFaults|TestForwardingSurvives
SOAK_SCALING   := TestScale|TestReshard|TestManyShards
SOAK_DISASTERS := TestDisasters|TestDeletedStream
SOAK_CLUSTER    = SHARDSTREAM_ACKNOWLEDGE=$* SHARDSTREAM_ROUNDS=20 $(SOAK_TEST)

soak-kills-%:
	$(SOAK_CLUSTER) -run '$(SOAK_KILLS)' ./test/cluster

soak-scaling-%:
	$(SOAK_CLUSTER) -run '$(SOAK_SCALING)' ./test/cluster

soak-disasters-%:
	$(SOAK_CLUSTER) -run '$(SOAK_DISASTERS)' ./test/cluster

# The part repeats runs the tests of these two steps with `--acknowledge all`.
soak-cluster-%:
	$(SOAK_CLUSTER) -skip '$(SOAK_KILLS)|$(SOAK_SCALING)|$(SOAK_DISASTERS)|TestLinks|TestLargeCluster|TestOverload|TestWideReplays' ./test/cluster

soak-chaos-%:
	SHARDSTREAM_ACKNOWLEDGE=$* $(GOTEST_EACH) $(SOAK_FLAGS) ./test/faults/chaos

# These steps include all of `make test ONLY=race`, with more packages and all seeds.
SOAK_RACE = GOGC=400 $(RACE_ENV) $(GOTEST) -race $(SOAK_FLAGS)

soak-race-broker soak-race-gateway: soak-race-%:
	$(if $(RACE),$(SOAK_RACE) ./$*/...,$(call skip,needs a C compiler))

soak-race-others:
	$(if $(RACE),$(SOAK_RACE) ./test/faults/chaos/powerfs \
	  $$($(UNITS) | grep -vE '^shardstream/(broker|gateway|placement|metadata$$|test/faults/sim$$)'),$(call skip,needs a C compiler))
