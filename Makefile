# The commands of developers and of CI. `make help` lists them.

GO      ?= go
TOOL    := $(GO) tool -modfile=tools/go.mod
CACHE   := .cache
VENV    := $(CACHE)/venv
BIN     := bin/shardstream
FUZZTIME ?= 20s
BENCHTIME ?= 10s
ROUNDS ?= 5

# ACKNOWLEDGE=two runs the brokers of test-cluster, test-disasters, test-chaos and test-saboteurs with
# `--acknowledge two`. They inherit the flag's variable.
ifdef ACKNOWLEDGE
export SHARDSTREAM_ACKNOWLEDGE := $(ACKNOWLEDGE)
endif

# All targets use the Go that go.mod names as its toolchain, because the standard library is part of
# the program and has vulnerabilities too. `make GOTOOLCHAIN=local` uses the installed Go.
export GOTOOLCHAIN := $(shell sed -n 's/^toolchain //p' go.mod)

# The program shows its commit whenever git can name it. Go's default would fail in another user's clone.
export GOFLAGS := $(filter-out -buildvcs%,$(shell $(GO) env GOFLAGS)) -buildvcs=$(if $(shell git rev-parse HEAD 2>/dev/null),auto,false)

# Without cgo, the program needs no libc. Only the race detector needs cgo, and so a C compiler.
# Without a C compiler, the tests run without the race detector and print a note.
export CGO_ENABLED := 0
CC_FOUND := $(shell CGO_ENABLED=1 $(GO) env CC 2>/dev/null | cut -d' ' -f1 | xargs -r which 2>/dev/null)
ifneq ($(CC_FOUND),)
RACE     := -race
RACE_ENV := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0
endif

# MICROMAMBA installs programs from conda-forge.
MICROMAMBA = $(if $(shell command -v micromamba),micromamba create --yes --quiet --override-channels --channel conda-forge,\
  $(error This target installs its tools below $(CACHE) with micromamba, which is not on your PATH. Install micromamba first))

.PHONY: help run build console check-console screenshots test test-console test-unit test-conformance test-e2e test-cluster test-disasters test-floods test-chaos test-saboteurs test-soak test-long test-clients test-oracles test-model clients lint vuln licences format proto fuzz bench bench-compare bench-growth bench-queues bench-leases bench-failover bench-search bench-console clean race-note test-combinations test-compat test-releases release-lists test-upgrade test-kubernetes test-lake bench-lake manifests

help: ## List the targets.
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## /{printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

run: build ## Build, and start a Kinesis endpoint on 127.0.0.1:4567 with its data in ./shardstream-data. FLAGS passes flags of dev.
	@exec $(BIN) dev $(FLAGS)

build: ## Build bin/shardstream.
	@mkdir -p bin
	$(GO) build -o $(BIN) ./cmd/shardstream

include deploy/release/release.mk

# The console's built assets are committed, so that `make build` needs no node.
WEB    := gateway/console/web
ASSETS := gateway/console/assets
NPM    := $(shell command -v npm)
SHARDSTREAM_BROWSER ?= $(shell command -v chromium || command -v chromium-browser || command -v google-chrome)

$(WEB)/node_modules/installed: $(WEB)/package-lock.json
	cd $(WEB) && npm ci --no-audit --no-fund --silent
	@touch $@

console: $(WEB)/node_modules/installed ## Build the console's assets from their source. Commit them.
	cd $(WEB) && npm run --silent build

check-console: $(if $(NPM),$(WEB)/node_modules/installed) ## Check the console's types, format and size, and that its assets match their source.
	@size=$$(gzip -c $(ASSETS)/* | wc -c); echo "The console has $$size bytes with gzip. The limit is 150000."; test $$size -lt 150000
ifeq ($(NPM),)
	@echo "NOTE: no node: the console's source is not checked."; test -z "$$CI"
else
	cd $(WEB) && npm run --silent check && npm run --silent build -- --outDir $(abspath $(CACHE))/console
	@diff -rq $(CACHE)/console $(ASSETS) || { echo "the console's assets are stale (make console)"; exit 1; }
endif

screenshots: build $(WEB)/node_modules/installed ## Save pictures of all views of the console under load.
	SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' SHARDSTREAM_SCREENSHOTS=$(CACHE)/screenshots node $(WEB)/test/screenshots.mjs
	@echo "The pictures are in $(CACHE)/screenshots."

test-console: ## Test the binary's console in headless Chromium.
ifeq ($(and $(NPM),$(SHARDSTREAM_BROWSER)),)
	@echo "NOTE: no node or no Chromium: the browser tests of the console are skipped."
else
	@$(MAKE) --no-print-directory -s build $(WEB)/node_modules/installed
	SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/all.mjs
endif

GOTESTSUM := $(CACHE)/gotestsum
$(GOTESTSUM): tools/go.mod
	$(GO) build -modfile=tools/go.mod -o $@ gotest.tools/gotestsum

# The suites that mostly wait run beside those that mostly compute. All share the build of the program.
test: build $(GOTESTSUM) ## All tests, in the short form (about 11 minutes on two cores).
	@$(MAKE) -k --no-print-directory -j2 test-unit test-e2e test-cluster test-combinations test-sweep test-console test-conformance test-compat test-packages \
	  || { echo 'Some tests failed. Search the output above for "=== FAIL" and "***".'; exit 1; }

# GOTEST prints a line when a package ends, and GOTEST_EACH when a test ends. Both repeat the failures at the
# end. FORMAT=standard-verbose shows all that the tests log. `make lint` runs vet.
GOTEST      = $(GOTESTSUM) --format $(or $(FORMAT),standard-quiet) --hide-summary skipped -- -vet=off -timeout 20m
GOTEST_EACH = $(GOTESTSUM) --format $(or $(FORMAT),testname) -- -vet=off -timeout 20m

race-note:
ifeq ($(RACE),)
	@echo "NOTE: no C compiler, so no cgo: the tests run WITHOUT the race detector."
endif

TESTED = $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | grep -vE '/test/(model|sweep|compat|recipes|conformance|e2e|cluster|flood|chaos|chaos/powerfs)$$'
# The race detector makes a test up to ten times slower. These packages mostly compute in one goroutine or
# start processes, so only `make test-soak` runs them with it.
PLAIN := /(cmd/shardstream|admin/lag|metadata|placement.*|stream|internal/leasestore|gateway/kinesis|gateway/channels/iceberg.*|test|test/(sim|deploy|chaos/lab|kubernetes|oracles|realclients|statefulset))$$
# It slows these tests of the gateway down most. With it, the models run only three seeds, and
# -short leaves a fifth of the cases of property tests.
MODELS := PutsAreStoredOnce|TestConsumersSeeAllInOrder
LARGE  := TestScannedPutsMatchTheExactDecoder|TestShardListsCoverOnce|TestGetRecordsSize|TestLargeBatchIsSplitIntoEvents|TestDistinctNamesCostNothing
test-unit: race-note $(GOTESTSUM) ## Tests of every package, most with the race detector.
	@GOGC=400 SHARDSTREAM_SEEDS=3 $(RACE_ENV) $(GOTEST) $(RACE) -short -skip '$(LARGE)' $$($(TESTED) | grep -vE '$(PLAIN)')
	@GOGC=400 $(GOTEST) $$($(TESTED) | grep -E '$(PLAIN)')
	@GOGC=400 $(GOTEST) -run 'Bubble|$(MODELS)|$(LARGE)' ./broker ./gateway
	@GOGC=400 $(GOTEST) -run '^TestSweep$$' ./broker/recordlog

# -count=1, because the test cache does not notice changes of the binary.
test-conformance: $(GOTESTSUM) ## Compare the binary with the Kinesis API row by row, in JSON and CBOR.
	@$(GOTEST) -count=1 ./test/conformance

# With clients as a prerequisite, `make test` would start this suite last.
test-e2e: $(GOTESTSUM) ## Test the binary with real clients: AWS CLI, boto3, Go and JS SDKs. Kill it with kill -9.
	@$(MAKE) --no-print-directory clients
	@$(GOTEST_EACH) -count=1 ./test/e2e

test-long: clients ## The long form of test-e2e: 100 rounds of kill -9, larger inputs (about ten minutes).
	SHARDSTREAM_KILL_ROUNDS=100 SHARDSTREAM_LOG_LINES=1000000 $(GO) test -v -count=1 -timeout 60m ./test/e2e

test-cluster: $(GOTESTSUM) ## Kill, pause and break clusters of real processes under load, in the short form.
	@$(GOTEST_EACH) -count=1 -short ./test/cluster ./test/chaos ./test/chaos/powerfs ./test/flood

test-combinations: $(GOTESTSUM) ## Combine all features and operators' mistakes from fixed seeds, and compare the binary with a model.
	@$(GOTEST_EACH) -count=1 ./test/model

.PHONY: test-sweep
test-sweep: $(GOTESTSUM) ## Fail a seeded sample of the binary's file operations, restart it, and count the records.
	@$(GOTEST) -count=1 ./test/sweep

# The tag is in GOFLAGS, so that it also applies to the program that the tests build.
.PHONY: test-portable
test-portable: $(GOTESTSUM) ## Test the code that macOS uses, on Linux: power cuts, dev, work, function and playground with the build tag portable.
	@GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST) -count=1 ./cmd/internal/work ./cmd/internal/function ./cmd/internal/playground ./internal/child
	@GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST_EACH) -count=1 -run '^(TestRecordLog|TestDev|TestKillUnderLoad|TestWork.*|TestPlayground)$$' \
	  ./test/chaos/powerfs ./test/e2e ./test/cluster

test-disasters: ## Lose disks, zones and streams under load, recover or restore, and count the records (five minutes).
	SHARDSTREAM_ROUNDS=$(ROUNDS) test/with_s3.sh $(GO) test -v -count=1 -timeout 60m -run 'TestBuckets|TestDisasters|TestDeletedStream' ./internal/bucket ./test/cluster

# The servers and readers of package test/harness/lake. RUN selects tests.
LAKE       := $(CACHE)/lake
LAKE_TOOLS := $(LAKE)/versitygw $(LAKE)/minio/bin/minio $(LAKE)/iceberg-open-api-1.10.1.jar $(LAKE)/nessie-quarkus-0.99.0-runner.jar $(LAKE)/spark/installed $(LAKE)/venv/installed
RECORDS    ?= 10000000
# The catalog listens on all interfaces, so the tests get a network of their own if Linux allows it.
OWN_NETWORK = $(shell unshare -rn ip link set lo up 2>/dev/null && echo "unshare -rn sh -c 'ip link set lo up && exec \"\$$@\"' sh")

$(LAKE)/versitygw:
	GOBIN=$(abspath $(@D)) $(GO) install github.com/versity/versitygw/cmd/versitygw@v1.8.0

$(LAKE)/minio/bin/minio:
	$(MICROMAMBA) --prefix $(abspath $(LAKE)/minio) minio-server=2025.01.20.14.49.07 minio-client=2025.08.13.08.35.41

$(LAKE)/iceberg-open-api-%.jar:
	mvn --quiet dependency:copy -Dartifact=org.apache.iceberg:iceberg-open-api:$* -DoutputDirectory=$(abspath $(@D))

$(LAKE)/nessie-quarkus-%-runner.jar:
	mvn --quiet dependency:copy -Dartifact=org.projectnessie.nessie:nessie-quarkus:$*:jar:runner -DoutputDirectory=$(abspath $(@D))

$(LAKE)/spark/installed: test/harness/lake/spark/pom.xml
	rm -rf $(@D) && mvn --quiet -f $< dependency:copy-dependencies -DoutputDirectory=$(abspath $(@D))
	touch $@

$(LAKE)/venv/installed: test/harness/lake/requirements.txt
	python3 -m venv $(@D) && $(@D)/bin/pip install --quiet --disable-pip-version-check -r $<
	touch $@

test-lake: build $(LAKE_TOOLS) ## Test channels and the archive with real S3 servers, Iceberg catalogs and readers, and RECORDS under faults (needs Java 17 and 21+, Maven, Python and micromamba).
	$(GO) vet ./gateway/channels/... ./internal/bucket ./test/cluster # downloads the modules
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_RECORDS=$(RECORDS) $(OWN_NETWORK) $(GO) test -v -count=1 -p 1 -timeout 60m -run '$(RUN)' ./gateway/channels/... ./internal/bucket
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_RECORDS=$(RECORDS) $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 60m -run '^TestLake$(RUN)' ./test/cluster

bench-lake: $(LAKE)/versitygw ## Measure what a channel costs puts, and reads of an archive that is 100 times the disk (root, 30 GB, 20 minutes).
	SHARDSTREAM_MEASURE=1 SHARDSTREAM_LAKE=$(abspath $(LAKE)) $(GO) test -v -count=1 -timeout 60m -run '^TestMeasureLake$(RUN)' ./test/cluster

# The commits of the releases, the oldest first. docs/contributing.md has the steps for a new one.
RELEASES := 3d19fefade180a7703d3121858507205136b781a ba39108b0f10373252f7920ee77b80d9e63254b3 254df3807355751340cfe38906954b0f35975574
NAMES    := $(shell printf '%.7s ' $(RELEASES))
RELEASED := $(abspath $(CACHE))/releases
BINARIES := $(NAMES:%=$(RELEASED)/shardstream-%)
UNKNOWN  := $(shell for c in $(RELEASES); do git cat-file -e "$$c^{commit}" 2>/dev/null || echo $$c; done)

.PRECIOUS: $(RELEASED)/tree-% $(RELEASED)/shardstream-%
$(RELEASED)/tree-%:
	@rm -rf $@.part && mkdir -p $@.part
	git archive $(filter $*%,$(RELEASES)) | tar -x -C $@.part
	@mv $@.part $@

$(RELEASED)/shardstream-%: | $(RELEASED)/tree-%
	$(GO) build -C $| -buildvcs=false -o $@ ./cmd/shardstream

test/compat/testdata/%.list: | $(RELEASED)/shardstream-% $(RELEASED)/tree-%
	SHARDSTREAM_PROGRAM=$(RELEASED)/shardstream-$* SHARDSTREAM_TREE=$(RELEASED)/tree-$* SHARDSTREAM_LIST=$(abspath $@) \
	  $(GO) test -count=1 -timeout 20m -run '^TestWriteList$$' ./test/compat

release-lists: $(NAMES:%=test/compat/testdata/%.list) ## List the commands, flags, routes and metrics of each release that has no list yet. Commit the list.

test-compat: $(GOTESTSUM) ## Check that all in the releases' lists still works. It needs no git history.
	@$(GOTEST) -count=1 -run '^TestListsOfReleases$$' ./test/compat

ifeq ($(UNKNOWN),)
# -parallel, because the clusters mostly wait for raft's snapshots.
test-releases: $(BINARIES) $(NAMES:%=$(RELEASED)/tree-%) ## Open the data and the backups of each release, and compare the protos with each release's.
	for name in $(NAMES); do $(TOOL) buf breaking --against $(RELEASED)/tree-$$name || exit 1; done
	SHARDSTREAM_RELEASES='$(BINARIES)' $(GO) test -v -count=1 -parallel 8 -timeout 20m -run '^TestDataOfReleases$$' ./test/compat

test-upgrade: $(lastword $(BINARIES)) ## Run the previous release and this one in one cluster under load, forwards and back.
	SHARDSTREAM_BEFORE=$< $(GO) test -v -count=1 -timeout 20m -run '^(TestUpdateAndRollback|TestTwoReleases)$$' ./test/cluster
else
test-releases test-upgrade:
	@echo "NOTE: this clone lacks the releases $(UNKNOWN) (git fetch --unshallow): $@ is skipped."; test -z "$$CI"
endif

# PROGRAM is the absolute path of another binary to measure. RUN selects floods.
test-floods: ## Flood the API without a key, and print memory and the latency of good clients (two minutes).
	SHARDSTREAM_LONG=1 SHARDSTREAM_PROGRAM=$(PROGRAM) $(GO) test -v -count=1 -timeout 20m -run 'TestFloods/$(RUN)' ./test/flood

# Needs root, because it makes network namespaces and mounts. It prints its seed. CHAOS passes flags, such as
# CHAOS='--queues --leases --report other.html'. CHAOS=--help lists them.
HOURS ?= 0.5
test-chaos: ## Break clusters in every way for HOURS (half an hour), and check what clients saw. Report: chaos.html.
	$(GO) run ./test/chaos/cmd/shardstream-chaos --hours $(HOURS) --report chaos.html $(CHAOS)

test-saboteurs: ## Check that test-chaos detects builds that lack one protection each (under an hour).
	$(GO) run ./test/chaos/cmd/shardstream-chaos --saboteurs all $(CHAOS)

test-soak: build ## The long form of the cluster tests and simulations: 20 rounds per fault in both modes, 20,000 schedules, the model test, all mutants (about four hours).
	set -e; for mode in all two; do \
	  SHARDSTREAM_ACKNOWLEDGE=$$mode SHARDSTREAM_LONG=1 SHARDSTREAM_ROUNDS=20 $(GO) test -v -count=1 -timeout 120m ./test/cluster; \
	  SHARDSTREAM_ACKNOWLEDGE=$$mode $(GO) test -v -count=1 -timeout 20m ./test/chaos; \
	done
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 180m ./test/sim
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 120m ./test/model
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 20m -run '^TestSweep$$' ./broker/recordlog
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -timeout 60m ./test/sweep
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 60m ./gateway/channels/rounds ./gateway/mappings/pump -runs=2000
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 60m -run 'Archive|TestMutants' ./broker ./gateway/channels/iceberg
	SHARDSTREAM_LONG=1 $(GO) test -v -count=1 -run TestWorkSurvives ./test/e2e
	$(RACE_ENV) $(GO) test $(RACE) -count=1 -timeout 60m ./test/chaos/powerfs $$($(TESTED) | grep -vE '/(metadata|placement.*|test/sim)$$')
	SHARDSTREAM_LONG=1 $(GO) test -count=1 -timeout 60m ./broker/recordlog ./raftfsm ./test/conformance

# Needs root, because it makes network namespaces. They end with the test.
test-statefulset: ## Replay the life of the Kubernetes pods in network namespaces (root; a few minutes).
	SHARDSTREAM_NETNS=1 $(GO) test -v -count=1 -timeout 20m ./test/statefulset

# The programs of Kubernetes come from conda-forge, with micromamba. To use others, name their folder
# in KUBERNETES_BIN. RUN selects scenarios.
KUBERNETES     := 1.34.3
KUBERNETES_BIN ?= $(CACHE)/kubernetes-$(KUBERNETES)/bin
WITH_KUBERNETES = PATH="$(abspath $(KUBERNETES_BIN)):$$PATH"

$(CACHE)/kubernetes-$(KUBERNETES)/bin/helm:
	$(MICROMAMBA) --prefix $(abspath $(@D)/..) \
	  kubernetes-server=$(KUBERNETES) kubernetes-node=$(KUBERNETES) kubernetes-client=$(KUBERNETES) kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4

manifests: $(KUBERNETES_BIN)/helm ## Render deploy/kubernetes and deploy/cert-manager from the Helm chart. Commit them.
	$(WITH_KUBERNETES) deploy/helm/render.sh

test-kubernetes: $(KUBERNETES_BIN)/helm ## Install the chart in a real Kubernetes, and update, break and scale it under load (root; up to 20 minutes).
	$(WITH_KUBERNETES) SHARDSTREAM_KUBERNETES=1 $(GO) test -C test/kubernetes -v -count=1 -timeout 60m -run '/($(RUN))'

# Everything is installed below .cache/ and test/clients. Clients that can't be installed
# are named and skipped. RUN selects tests. Clients call AWS by default, so the tests get a network
# of their own if Linux allows it.
RUN ?= .
test-clients: clients ## Test with SDKs, the KCL, the KPL and tools such as Flink and Terraform, and print a table of what works.
	@test/clients/install.sh
	$(GO) vet ./cmd/shardstream ./test/realclients # downloads the modules
	SHARDSTREAM_CLIENTS=1 $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 90m -run '$(RUN)' ./test/realclients

ORACLES := $(CACHE)/oracles
test-oracles: $(ORACLES)/installed ## Compare the lease store with dynalite and moto on generated requests (two minutes).
	SHARDSTREAM_ORACLES=$(abspath $(ORACLES)) $(GO) test -v -count=1 -timeout 60m ./test/oracles

$(ORACLES)/installed: test/oracles/package-lock.json test/oracles/requirements.txt
	mkdir -p $(@D) && cp test/oracles/package*.json $(@D) && cd $(@D) && npm ci --no-audit --no-fund --silent
	python3 -m venv $(@D)/venv && $(@D)/venv/bin/pip install --quiet --disable-pip-version-check -r test/oracles/requirements.txt
	touch $@

# The clients that the end-to-end tests use, in the versions of their lock files. Without
# python3 or node, the tests that need them are skipped. A boto3 that has queues goes into
# a folder of its own, so that the older one stays tested.
REQUIREMENTS := test/clients/python/requirements.txt test/clients/queues/requirements.txt
clients: ## Install the AWS CLI, boto3 and the JS SDK for the tests, below .cache/ and test/clients/js.
	@if ! command -v python3 >/dev/null; then \
	  echo "NOTE: no python3: the tests with the AWS CLI and boto3 are skipped."; \
	elif ! cat $(REQUIREMENTS) | cmp -s - $(VENV)/installed; then \
	  rm -rf $(VENV) && mkdir -p $(CACHE) && python3 -m venv $(VENV) \
	  && $(VENV)/bin/pip install --quiet --disable-pip-version-check -r test/clients/python/requirements.txt \
	  && $(VENV)/bin/pip install --quiet --disable-pip-version-check --no-deps --target $(VENV)/queues -r test/clients/queues/requirements.txt \
	  && cat $(REQUIREMENTS) > $(VENV)/installed \
	  || { rm -f $(VENV)/installed; echo "NOTE: the AWS CLI and boto3 could not be installed."; test -z "$$CI"; }; \
	fi
	@if ! command -v npm >/dev/null; then \
	  echo "NOTE: no node: the test with the JS SDK is skipped."; \
	elif ! cmp -s test/clients/js/package-lock.json test/clients/js/node_modules/installed; then \
	  (cd test/clients/js && npm ci --no-audit --no-fund --silent) \
	  && cp test/clients/js/package-lock.json test/clients/js/node_modules/installed \
	  || { echo "NOTE: the JS SDK could not be installed."; test -z "$$CI"; }; \
	fi

GO_FILES = $(shell git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')

lint: ## Check formatting, vet (also for macOS and arm64), staticcheck, protos and white space.
	@out=$$($(TOOL) gofumpt -l $(GO_FILES)); test -z "$$out" || { echo "not gofumpt-formatted (make format):"; echo "$$out"; exit 1; }
	$(GO) vet ./...
	GOOS=linux GOARCH=arm64 $(GO) vet ./...
	GOOS=darwin GOARCH=arm64 $(GO) vet $$(GOOS=darwin $(GO) list ./... | grep -v /test/chaos) # the chaos tests need Linux
	$(TOOL) staticcheck ./...
	$(TOOL) buf lint
	@rm -rf $(CACHE)/proto && mkdir -p $(CACHE)/proto && $(TOOL) buf generate -o $(CACHE)/proto \
	  && diff -r -x '*.proto' -x doc.go $(CACHE)/proto/proto proto || { echo "the generated code is stale (make proto)"; exit 1; }
	@! git grep -nIE '[[:space:]]+$$' -- ':!*.pb.go' ':!$(ASSETS)' || { echo "white space at line ends"; exit 1; }
	@! git grep -lI "$$(printf '\r')" -- ':!$(ASSETS)' || { echo "CRLF line ends"; exit 1; }
	@bad=$$(git ls-files -z ':!*/testdata/*' ':!*.png' ':!$(ASSETS)' | xargs -0 -r sh -c 'for f; do test ! -s "$$f" || test -z "$$(tail -c1 "$$f")" || echo "$$f"; done' sh); \
	  test -z "$$bad" || { echo "no line end at the end of:"; echo "$$bad"; exit 1; }

vuln: ## Check that the program calls no code with a known vulnerability.
	GO=$(GO) tools/vuln.sh ./cmd/shardstream

# Not a part of `make test`, because its result changes without a commit. -v shows why it skips.
test-model: ## Check that the newest botocore has no Kinesis operation or member that is new to us.
	$(GO) test -C tools -v -count=1 ./kinesisgen

licences: ## List and check the licences of all imported modules and of the console's libraries.
	GO=$(GO) tools/licences.sh

format: ## Format all Go files.
	@$(TOOL) gofumpt -l -w $(GO_FILES)

.PHONY: docs
docs: build ## Generate docs/commands.md from the program's help. Commit it.
	$(BIN) manual --format markdown >docs/commands.md

proto: ## Generate the Go code of the protos.
	$(TOOL) buf generate

fuzz: ## Run each fuzz target for FUZZTIME (20s).
	@set -e; for pkg in $$($(GO) list ./...); do \
	  for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
	    echo "$$pkg $$target"; $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$pkg; \
	  done; \
	done

bench: build ## Measure put, get and end-to-end on this machine, with a temporary data directory.
	@./test/bench/bench.sh $(BIN) $(BENCHTIME)

# The servers that the benchmarks compare with. PEERS is the folder of their installations.
PEERS        ?= $(CACHE)/peers
NATS         := $(PEERS)/nats-v2.15.4/nats-server
KINESALITE   := $(PEERS)/kinesalite-3.3.3/node_modules/.bin/kinesalite
FERROKINESIS := $(PEERS)/ferrokinesis-0.7.0/bin/ferrokinesis

$(PEERS)/nats-%/nats-server:
	GOBIN=$(abspath $(@D)) $(GO) install github.com/nats-io/nats-server/v2@$*

$(PEERS)/kinesalite-%/node_modules/.bin/kinesalite:
	npm install --silent --no-audit --no-fund --prefix $(PEERS)/kinesalite-$* kinesalite@$*

$(PEERS)/ferrokinesis-%/bin/ferrokinesis:
	cargo install --quiet --locked --root $(PEERS)/ferrokinesis-$* --bin ferrokinesis ferrokinesis@$*

# The release that the benchmarks compare with. A clone without the releases' commits leaves it out.
GROWTH_RELEASE ?= $(if $(UNKNOWN),,$(RELEASED)/shardstream-ba39108)

# COMPARE passes flags, such as COMPARE='-tables cluster -loads 16 -only two,jetstream -rounds 1'. COMPARE=-help lists
# them. The program names the peers that could not be installed, and leaves them out.
bench-compare: build $(GROWTH_RELEASE) ## Measure puts, a stalling disk and a burst in both modes beside NATS JetStream and ferrokinesis, and check the aims (12 minutes).
	-@$(MAKE) -k -s --no-print-directory $(NATS) $(KINESALITE) $(FERROKINESIS)
	@$(GO) run ./test/bench/compare -shardstream $(BIN) -before '$(GROWTH_RELEASE)' \
	  -nats-server $(NATS) -kinesalite $(KINESALITE) -ferrokinesis $(FERROKINESIS) $(COMPARE)

# GROWTH passes flags, such as GROWTH='-only shards,age -short -profiles /tmp/profiles'. GROWTH=-help lists them.
bench-growth: build $(GROWTH_RELEASE) ## Measure how costs grow with shards, streams, queues, channels, stored bytes, age and brokers (20 minutes, 6 GB).
	$(GO) build -o bin/growth ./test/bench/growth
	@exec bin/growth -shardstream $(BIN) -release '$(GROWTH_RELEASE)' $(GROWTH)

bench-queues: build $(NATS) ## Measure queues with busy and idle workers on one node, three nodes and NATS JetStream (five minutes).
	$(GO) run ./test/bench/queues -shardstream $(BIN) -nats-server $(NATS)

bench-leases: build ## Measure the lease store with 50,000 leases on one node and on three, and puts and failovers beside it (four minutes).
	$(GO) run ./test/bench/queues -shardstream $(BIN) -leases -duration 15s

# PROGRAM is the absolute path of another binary to measure. RUN selects Failover, Busy or Idle, or a part
# such as Failover/two/silent.
FAILOVERS ?= 100
BUSY_SECONDS ?= 600
bench-failover: ## Measure failovers in both modes, a cluster on starved cores, and an idle cluster (20 minutes).
	SHARDSTREAM_MEASURE=1 SHARDSTREAM_PROGRAM=$(PROGRAM) SHARDSTREAM_ROUNDS=$(FAILOVERS) SHARDSTREAM_SECONDS=$(BUSY_SECONDS) \
	  $(GO) test -v -count=1 -timeout 0 -run '^TestMeasure$(RUN)' ./test/cluster

bench-search: ## Compare a search of 5 million records with a drain, and time puts beside it (6 GB, four minutes).
	SHARDSTREAM_MEASURE=1 $(GO) test -v -count=1 -timeout 30m -run '^TestMeasureSearch$$' ./test/e2e

bench-console: build $(WEB)/node_modules/installed ## Measure what each view of the console costs with 2,000 shards and 100 consumers (six minutes).
	SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/cost.mjs

include deploy/packages.mk

clean: ## Remove everything that was built or installed.
	rm -rf bin dist $(CACHE) $(WEB)/node_modules $(NODE_TOOLS) test/clients/*/node_modules test/clients/java/*/target test/clients/go/bin
