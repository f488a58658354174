# The tests of each change.

.PHONY: test-quick test test-slow fast-units simulations smoke clients

# ACKNOWLEDGE=two runs the tests' brokers with `--acknowledge two`. They inherit the flag's variable.
ifdef ACKNOWLEDGE
export SHARDSTREAM_ACKNOWLEDGE := $(ACKNOWLEDGE)
endif

GOTESTSUM := $(CACHE)/gotestsum
$(GOTESTSUM): tools/go.mod
	$(GO) build -modfile=tools/go.mod -o $@ gotest.tools/gotestsum

# With -short, a test runs fewer seeds and rounds. `make test-long` runs the same suites without it.
SHORT := -short
JOBS  := 3
# Some unit tests wait, so more packages run at once than there are cores.
PACKAGES = -p $$(($$(getconf _NPROCESSORS_ONLN) + 2))

# `make test` and `make test-slow` divide the tests, and no test runs in both. `make test-slow` has the SIMULATIONS, and the suites
# below test/ except for conformance and compat. Of those, `make test` runs only the smoke tests.
# `make test ONLY=PART` ignores this division, and runs the whole part.
SUITES := ^shardstream/test(/|$$)

# SIMULATIONS matches the tests that run whole clusters, or random schedules of faults, in virtual time.
SIMULATIONS := ^Test(Bubble|Schedules|EachRecordOnce$$)
SIMULATED_PACKAGES := ./broker ./broker/control/controller ./gateway/delivery/channels/rounds ./gateway/delivery/mappings/pump ./gateway/delivery/mirrors/copier

SLOW_PARTS := cluster e2e readers console model sweep packages chaos
OMITTED := `make test-slow` runs what `make test` omits:\n  - the simulations of brokers, the controller, channels, mappings and mirrors
OMITTED := $(OMITTED)\n  - the suites $(subst $() ,$(comma) ,$(SLOW_PARTS)), and the other tests below test/

SMOKE_PACKAGES := ./test/cluster ./test/e2e ./broker ./test
SMOKE_TESTS := TestClusterSurvivesKills TestRollingRestart \
  TestKillUnderLoad TestReshardUnderLoad TestGoSDKSubscribes TestSignedGoSDK TestSignedBoto3 TestSignedJSSDK TestSignedAWSCLI \
  TestBubblePowerCutOfAll_I1 TestBubblePartition \
  TestDocsLinks TestBannedImports TestImportsRunDown TestPackageComments TestEachTestRunsOnce
SMOKE := ^($(subst $() ,|,$(SMOKE_TESTS)))$$

# `make test-slow` sets this, so that its parts omit what `make test` runs.
SLOW_ONLY :=

# Most processes of a test live for moments, and need not collect their garbage.
test-quick fast-units simulations smoke: export GOGC := 400
test.unit test.conformance test.e2e test.readers test.cluster test.chaos test.model test.sweep test.console test.compat: export GOGC := 400

# GOTEST prints a line when a package ends, and GOTEST_EACH when a test ends. Both repeat the failures at the
# end. FORMAT=standard-verbose shows all that the tests log. `make lint` runs vet.
gotestsum   = $(GOTESTSUM) --format $(or $(FORMAT),$1) --hide-summary skipped $(if $(REPORTS),--jsonfile $(REPORTS)/$@.$$$$.json)
TEST_FLAGS  = -vet=off -timeout $(if $(SHORT),30m,60m) $(if $(SLOW_ONLY),-skip '$(SMOKE)')
GOTEST      = $(call gotestsum,standard-quiet) -- $(TEST_FLAGS)
GOTEST_EACH = $(call gotestsum,testname) -- $(TEST_FLAGS)

# UNITS lists the packages that have tests and no part of their own.
UNITS = $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... \
  | grep -vE '/test/(faults/(model|model/sites|sweep|chaos|chaos/powerfs)|compat|packaging/recipes|e2e|e2e/(conformance|readers)|cluster|cluster/(failback|flood))$$'

# $(call packages-with,PATTERN) returns the packages in whose tests a line matches.
packages-with = $(addprefix ./,$(sort $(dir $(shell git grep --no-index --exclude-standard -l '$1' -- '*_test.go'))))

# EXHAUSTIVE matches the tests that build mutants, or try thousands of cases.
EXHAUSTIVE := Mutants|^TestSweep$$|Slips|SavesEachRecordOnce|PutsAreStoredOnce|ExplainAgreesWithCalls|ShardListsCoverOnce

## For the edit loop: the fast tests of the product's packages. It repeats only what a change affects.
test-quick: $(GOTESTSUM)
	@$(GOTEST) -short $(PACKAGES) -skip '$(SIMULATIONS)|$(EXHAUSTIVE)' \
	  $$($(UNITS) | grep -vE '/(test|cmd/shardstream)(/|$$)')

# $(call with-summary,ARGUMENTS,NOTE) runs make, and then lists what its targets skipped. Each leaves that in the folder REPORTS.
with-summary = reports=$$(mktemp -d) && trap 'rm -rf "$$reports"' EXIT || exit; \
  $(MAKE) -k REPORTS="$$reports" $1; status=$$?; \
  test -n "$$(ls "$$reports")" || exit $$status; \
  awk -v status=$$status -v note='$2' -f tools/make/skipped.awk "$$reports"/*; \
  test $$status = 0

TEST_GOALS = $(if $(ONLY),,fast-units smoke) $(if $(SLOW_ONLY),simulations) $(call parts,compat conformance)
## * Run the unit, conformance, compatibility and smoke tests. `make test-slow` runs the simulations and the other suites.
test:
	+@$(call with-summary,-j$(JOBS) $(TEST_GOALS),$(if $(ONLY),,$(OMITTED)))

# The suites that mostly wait run beside those that mostly compute.
test-slow:
	@$(MAKE) --no-print-directory test SLOW_ONLY=1 ONLY='unit $(SLOW_PARTS)'

fast-units: build $(GOTESTSUM)
	@$(GOTEST) $(SHORT) $(PACKAGES) -skip '$(SIMULATIONS)' $$($(UNITS) | grep -vE '$(SUITES)')

simulations: $(GOTESTSUM)
	@$(GOTEST) $(SHORT) -run '$(SIMULATIONS)' $(SIMULATED_PACKAGES)

smoke: build $(GOTESTSUM)
	@$(MAKE) --no-print-directory clients
	@$(GOTEST_EACH) $(SHORT) -count=1 -run '$(SMOKE)' $(SMOKE_PACKAGES)

## The tests of every package, and the simulations.
test.unit: build $(GOTESTSUM)
	@$(GOTEST) $(SHORT) $(PACKAGES) $$($(UNITS) $(if $(SLOW_ONLY),| grep -E '$(SUITES)'))

# The suites below share bin/shardstream. They need -count=1, because the test cache does not notice changes of that file.
# Their tests mostly wait, so -parallel does not follow the number of cores.

## Compare the binary with the Kinesis API row by row, in JSON and CBOR.
test.conformance: build $(GOTESTSUM)
	@$(GOTEST) $(SHORT) -count=1 ./test/e2e/conformance

# With clients as a prerequisite, make would start this suite last.
## Test the binary with real clients: AWS CLI, boto3, Go and JS SDKs. Kill it with kill -9.
test.e2e: build $(GOTESTSUM)
	@$(MAKE) --no-print-directory clients
	@$(GOTEST_EACH) $(SHORT) -count=1 $(if $(SHORT),-parallel 4) ./test/e2e ./test/cluster/failback

## Test each kind of reader against each event, such as a disabled key, a trim or a failover.
test.readers: build $(GOTESTSUM)
	@$(GOTEST) -count=1 -parallel 6 ./test/e2e/readers

## Kill, pause and break clusters of real processes under load.
test.cluster: build $(GOTESTSUM)
	@$(GOTEST_EACH) $(SHORT) -count=1 $(if $(SHORT),-parallel 4) ./test/cluster ./test/faults/chaos/powerfs ./test/cluster/flood

# It waits for the other parts. Beside them, brokers stall for lack of processor time, and their leaders rightly keep
# them out of the in-sync sets for minutes, so the cluster does not become healthy.
## Break a cluster's network, disks and processes, and check what clients saw (root).
test.chaos: build $(GOTESTSUM) | $(filter-out test.chaos,$(filter test.%,$(MAKECMDGOALS)))
	@$(GOTEST_EACH) $(SHORT) -count=1 ./test/faults/chaos

## Combine all features and operators' mistakes from fixed seeds, and compare the binary with a model.
test.model: build $(GOTESTSUM)
	@$(GOTEST_EACH) $(SHORT) -count=1 ./test/faults/model/...

## Fail a seeded sample of the binary's file operations, restart it, and count the records.
test.sweep: build $(GOTESTSUM)
	@$(GOTEST) $(SHORT) -count=1 ./test/faults/sweep

## Test the binary's console in headless Chromium.
test.console: build
ifeq ($(and $(NPM),$(SHARDSTREAM_BROWSER)),)
	@$(call skip,needs node and Chromium)
else
	@$(MAKE) --no-print-directory -s $(WEB)/node_modules/installed
	SHORT=$(SHORT) SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/all.mjs
endif

## Compare the commands, flags, routes and metrics with the previous release's list. It needs no git history.
test.compat: build $(GOTESTSUM)
	@$(GOTEST) -count=1 -run '^(TestListOfPreviousRelease|TestDifferenceNeedsItsUpgradeStep)$$' ./test/compat

# The race detector needs cgo, and so a C compiler.
RACE     = $(if $(shell CGO_ENABLED=1 $(GO) env CC | cut -d' ' -f1 | xargs -r which 2>/dev/null),-race)
RACE_ENV = $(if $(RACE),CGO_ENABLED=1 GORACE=atexit_sleep_ms=0)
# The race detector makes a test up to ten times slower. These packages mostly compute in one goroutine or
# start processes, so only `make test-long ONLY=soak` runs them with it.
PLAIN := /(cmd/shardstream|cmd/internal/(cli|connect|serve|use|operate)|admin/lag|metadata|placement.*|stream|internal/leasestore)$$
PLAIN := $(PLAIN)|/(gateway/kinesis|gateway/delivery/channels/iceberg.*|test|test/(faults/(sim|chaos/lab)|packaging/(deploy|kubernetes)|e2e/(oracles|realclients)))$$
# It slows these tests down most.
LARGE := TestScannedPutsMatchTheExactDecoder|TestShardListsCoverOnce|TestGetRecordsSize|TestLargeBatchIsSplitIntoEvents|TestDistinctNamesCostNothing
LARGE := $(LARGE)|TestExportsGiveTheSheetOrStopWithACure
# The gateway's models run only three seeds, and property tests a fifth of their cases, as they do with -short.
RACED = GOGC=400 SHARDSTREAM_SEEDS=3 $(if $(SHORT),,RAPID_CHECKS=20 RAPID_STEPS=15) $(RACE_ENV) $(GOTEST) -race

RACE_IN := .
## On request: the tests of most packages with the race detector. RACE_IN=/broker selects those that CI runs.
test.race: $(GOTESTSUM)
	@$(if $(RACE),$(RACED) $(SHORT) -skip '$(LARGE)|^TestSweep$$' $$($(UNITS) | grep -vE '$(PLAIN)' | grep -E '$(RACE_IN)'),$(call skip,needs a C compiler))
	@$(if $(RACE),$(RACED) -short -run '^TestSweep$$' ./broker/storage/recordlog)

# In package gateway, these are the tests of subscribe*_test.go, and all others that have subscriptions in their names.
SUBSCRIPTION_TESTS = Subscri|$(subst $() ,|,$(shell grep -ho '^func Test[A-Za-z0-9_]*' gateway/subscribe*_test.go | cut -d' ' -f2))
## On request and in CI: the share of race that tests the gateway's subscriptions.
test.race-fanout: $(GOTESTSUM)
	@$(if $(RACE),$(RACED) $(SHORT) ./gateway/cluster/tails ./gateway/transport ./gateway/cluster/zoneread,$(call skip,needs a C compiler))
	@$(if $(RACE),$(RACED) $(SHORT) -run '$(SUBSCRIPTION_TESTS)' -skip '$(LARGE)' ./gateway)

# The tag is in GOFLAGS, so that it also applies to the program that the tests build.
## On request: vet the code for Linux and macOS on arm64, and test the code that macOS uses, on Linux, with the build tag portable.
test.portable: $(GOTESTSUM)
	GOOS=linux GOARCH=arm64 $(GO) vet ./...
	GOOS=darwin GOARCH=arm64 $(GO) vet $$(GOOS=darwin $(GO) list ./... | grep -v /test/faults/chaos) # the chaos tests need Linux
	@GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST) -count=1 ./cmd/internal/work ./cmd/internal/function ./cmd/internal/playground
	@GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST_EACH) -count=1 -run '^(TestRecordLog|TestDev|TestKillUnderLoad|TestWork.*|TestPlayground)$$' \
	  ./test/faults/chaos/powerfs ./test/e2e ./test/cluster

ifeq ($(UNKNOWN),)
# -parallel, because the clusters mostly wait for raft's snapshots.
## On request and in CI: open the data and the backups of each release, and compare the protos with each release's.
test.releases: $(BINARIES) $(NAMES:%=$(RELEASED)/tree-%) | build $(GOTESTSUM)
	for name in $(NAMES); do $(TOOL) buf breaking --against $(RELEASED)/tree-$$name || exit 1; done
	SHARDSTREAM_RELEASES='$(BINARIES)' $(GOTEST_EACH) $(SHORT) -count=1 -parallel 8 -run '^(TestDataOfReleases|TestBehaviourOfPreviousRelease)$$' ./test/compat

# Release 1.2.0 only writes the data for a test of trims.
UPGRADES := TestUpdateAndRollback|TestTwoReleases|TestPreviousRelease.*
## On request and in CI: run the previous release and this one in one cluster under load, forwards and back.
test.upgrade: $(RELEASED)/shardstream-$(PREVIOUS) $(RELEASED)/shardstream-9e2d626 | build $(GOTESTSUM)
	SHARDSTREAM_BEFORE=$< SHARDSTREAM_120=$(word 2,$^) $(GOTEST_EACH) -count=1 -run '^($(UPGRADES))$$' ./test/cluster ./test/e2e
else
test.releases test.upgrade:
	@$(call skip,needs the commits of the releases (git fetch --unshallow))
endif

# The clients that the end-to-end tests use, in the versions of their lock files. Without
# python3 or node, the tests that need them are skipped. A boto3 that has queues goes into
# a folder of its own, so that the older one stays tested.
REQUIREMENTS := test/clients/python/requirements.txt test/clients/queues/requirements.txt
clients:
	@if ! command -v python3 >/dev/null; then \
	  $(call skip,the AWS CLI and boto3 need python3); \
	elif ! cat $(REQUIREMENTS) | cmp -s - $(VENV)/installed; then \
	  rm -rf $(VENV) && mkdir -p $(CACHE) && python3 -m venv $(VENV) \
	  && $(VENV)/bin/pip install --quiet --disable-pip-version-check -r test/clients/python/requirements.txt \
	  && $(VENV)/bin/pip install --quiet --disable-pip-version-check --no-deps --target $(VENV)/queues -r test/clients/queues/requirements.txt \
	  && cat $(REQUIREMENTS) > $(VENV)/installed \
	  || { rm -f $(VENV)/installed; $(call skip,the AWS CLI and boto3 could not be installed); }; \
	fi
	@if ! command -v npm >/dev/null; then \
	  $(call skip,the JS SDK needs node); \
	elif ! cmp -s test/clients/js/package-lock.json test/clients/js/node_modules/installed; then \
	  (cd test/clients/js && npm ci --no-audit --no-fund --silent) \
	  && cp test/clients/js/package-lock.json test/clients/js/node_modules/installed \
	  || { $(call skip,the JS SDK could not be installed); }; \
	fi
