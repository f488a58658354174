# The tests of each change. Each Go test chooses its own form with package test/harness/form. IN selects packages.

# ACKNOWLEDGE=two runs the tests' brokers with `--acknowledge two`. They inherit the flag's variable.
ifdef ACKNOWLEDGE
export SHARDSTREAM_ACKNOWLEDGE := $(ACKNOWLEDGE)
endif

GOTESTSUM := $(CACHE)/gotestsum
$(GOTESTSUM): tools/go.mod
	$(GO) build -modfile=tools/go.mod -o $@ gotest.tools/gotestsum

# The suites start from this build, which verifies the invariants, instead of each linking its own.
CHECKED := $(abspath bin/checked/shardstream)
.PHONY: testing clients
testing: $(GOTESTSUM)
	@$(GO) build -tags=$(TAGS) -o $(CHECKED) ./cmd/shardstream

clients:
	@missing=$$(test/clients/install-sdks.sh $(CACHE)/venv) || { $(call skip,$$missing); }

# The tags are in GOFLAGS, so that they also apply to the programs that tests build. Most of those live for moments, and need
# not collect their garbage. FORMAT=standard-verbose shows all that the tests log. `make lint` runs vet.
TAGS   = invariants
GOTEST = SHARDSTREAM_PART=$@ GOFLAGS="$$GOFLAGS -tags=$(TAGS)" GOGC=400 $(GOTESTSUM) --format $(or $(FORMAT),standard-quiet) \
  --hide-summary skipped $(if $(REPORTS),--jsonfile $(REPORTS)/$@.json) -- -vet=off -timeout 60m $(if $(RUN),-run '$(RUN)')

# $(call packages-with,PATTERN) returns the packages in whose tests a line matches.
packages-with = $(addprefix ./,$(sort $(dir $(shell git grep --no-index --exclude-standard -lE '$1' -- '*_test.go'))))

# $(call with-summary,ARGUMENTS) runs make, and then lists what its targets skipped. Each leaves that in the folder REPORTS.
with-summary = reports=$$(mktemp -d) && trap 'rm -rf "$$reports"' EXIT || exit; \
  $(MAKE) -k REPORTS="$$reports" $1; status=$$?; \
  test -z "$$(ls "$$reports")" || awk -v status=$$status -f tools/make/skipped.awk "$$reports"/*; \
  exit $$status

test: ## * Run the quick tests: units, conformance, a simulation of replication, and smoke tests with real clients.
	+@$(call with-summary,-j2 $(call parts,short))

test-slow: ## Run what `make test` omits: the slow Go tests, the console, the packages and an episode of chaos.
	@$(MAKE) --no-print-directory test ONLY=slow,console,packages,chaos

# Many tests mostly wait, so more packages run at once than there are cores.
test.short: testing clients ## `go test -short ./...`, with the AWS CLI and the SDKs for Python and JavaScript.
	@$(GOTEST) -short -p $$(($$(getconf _NPROCESSORS_ONLN) + 2)) $(or $(IN),./...)

# The longest suites start first.
test.slow: testing clients ## `go test` in the packages that have slow tests.
	@$(GOTEST) -p 3 $(or $(IN),./test/e2e ./test/cluster $(call packages-with,form\.Slow))

test.chaos: testing | $(filter-out test.chaos,$(filter test.%,$(MAKECMDGOALS))) ## Break a cluster, after the other parts (root).
	@$(GOTEST) -count=1 ./test/faults/chaos

test.console: testing $(if $(HAS_BROWSER),$(WEB_MODULES)) ## Test the console in headless Chromium.
	@$(if $(HAS_BROWSER),SHARDSTREAM_PROGRAM=$(CHECKED) node --test-reporter=spec $(WEB)/test/all.mjs,$(call skip,needs node and Chromium))

C_COMPILER = $(shell command -v $$(CGO_ENABLED=1 $(GO) env CC))
RACED      = ./broker/... ./gateway/cluster/... ./gateway/transport
SHORT      = -short
test.race: $(GOTESTSUM) ## The quick tests of the broker and the gateway's connections with the race detector. SHORT= adds the slow tests.
	@$(if $(C_COMPILER),CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GOTEST) -race $(SHORT) $(or $(IN),$(RACED)),$(call skip,needs a C compiler))

# The chaos tests need Linux.
test.portable: TAGS = invariants,portable
test.portable: testing ## Vet the code for Linux and macOS on arm64, and test the code that macOS uses on Linux.
	GOOS=linux GOARCH=arm64 $(GO) vet ./...
	GOOS=darwin GOARCH=arm64 $(GO) vet $$(GOOS=darwin $(GO) list ./... | grep -v /test/faults/chaos)
	@$(GOTEST) ./test/e2e ./test/cluster ./cmd/internal/... ./test/faults/chaos/powerfs

test.releases: testing $(BINARIES) $(TREES) ## Open the data and the backups of each release, and compare the protos and the behaviour.
	for tree in $(TREES); do $(TOOL) buf breaking --against $$tree || exit; done
	@$(call with-releases,SHARDSTREAM_RELEASES='$(BINARIES)' $(GOTEST) -run ^TestReleased ./test/compat)

# Release 1.2.0 only writes the data for a test of trims.
test.upgrade: testing $(BEFORE) $(call release,9e2d626) ## Run the previous release and this one together under load, forwards and back.
	@$(call with-releases,SHARDSTREAM_BEFORE=$(BEFORE) SHARDSTREAM_120=$(call release,9e2d626) \
	  $(GOTEST) -parallel 2 -run ^TestPreviousRelease ./test/cluster ./test/e2e)
