# The tests with the software of others, which they install below .cache/.

.PHONY: test-outside
## * Test with the software of others: SDKs, emulators, S3 servers, Iceberg, Kubernetes, package managers (root; hours).
test-outside:
	@$(MAKE) -k -j1 $(call parts,all)

# Everything is installed below .cache/ and test/clients. Clients that can't be installed
# are named and skipped. RUN selects tests, and CLIENTS what to install. Clients call AWS by default, so the tests get a network
# of their own if Linux allows it.
## Test with SDKs, the KCL, the KPL and tools such as Flink and Terraform, and print a table of what works.
test-outside.clients: clients $(if $(filter .,$(RUN)),test-outside.failover)
	@test/clients/install.sh $(CLIENTS)
	$(GO) list -deps -test ./cmd/shardstream ./test/e2e/realclients >/dev/null # downloads the modules
	SHARDSTREAM_CLIENTS=1 $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 150m -run '$(RUN)' ./test/e2e/realclients

## Follow the disaster recovery page with 50 streams, and with applications of KCL 2, KCL 3 and Spring.
test-outside.failover:
	@test/clients/install.sh kcl2 kcl3 spring
	$(GO) list -deps -test ./cmd/shardstream ./test/cluster/failback >/dev/null # downloads the modules
	SHARDSTREAM_CLIENTS=1 $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 30m -run TestProcedure ./test/cluster/failback

ORACLES := $(CACHE)/oracles
## Compare the lease store with dynalite and moto on generated requests, and a mirror with kinesalite (four minutes).
test-outside.oracles: $(ORACLES)/installed
	$(GO) list -deps -test ./cmd/shardstream ./test/e2e/oracles >/dev/null # downloads the modules
	SHARDSTREAM_ORACLES=$(abspath $(ORACLES)) $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 60m -run '$(RUN)' ./test/e2e/oracles

$(ORACLES)/installed: test/e2e/oracles/package-lock.json test/e2e/oracles/requirements.txt
	mkdir -p $(@D) && cp test/e2e/oracles/package*.json $(@D) && cd $(@D) && npm ci --no-audit --no-fund --silent
	python3 -m venv $(@D)/venv && $(@D)/venv/bin/pip install --quiet --disable-pip-version-check -r test/e2e/oracles/requirements.txt
	touch $@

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

## Test channels and the archive with real S3 servers, Iceberg catalogs and readers, and RECORDS under faults (Java, Maven, micromamba, Chromium).
test-outside.lake: build $(LAKE_TOOLS) $(WEB)/node_modules/installed
	$(GO) list -deps -test ./gateway/delivery/channels/... ./internal/bucket ./test/cluster >/dev/null # downloads the modules
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_RECORDS=$(RECORDS) $(OWN_NETWORK) $(GO) test -v -count=1 -p 1 -timeout 60m -run '$(RUN)' ./gateway/delivery/channels/... ./internal/bucket
	SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_RECORDS=$(RECORDS) $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 60m -run '^TestLake$(RUN)' ./test/cluster
	$(if $(RUN),,SHARDSTREAM_LAKE=$(abspath $(LAKE)) SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' $(OWN_NETWORK) node --test-reporter=spec $(WEB)/test/lake.mjs)

# The programs of Kubernetes come from conda-forge, with micromamba. To use others, name their folder
# in KUBERNETES_BIN. RUN selects scenarios.
KUBERNETES     := 1.34.3
KUBERNETES_BIN ?= $(CACHE)/kubernetes-$(KUBERNETES)/bin
WITH_KUBERNETES = PATH="$(abspath $(KUBERNETES_BIN)):$$PATH"

$(CACHE)/kubernetes-$(KUBERNETES)/bin/helm:
	$(MICROMAMBA) --prefix $(abspath $(@D)/..) \
	  kubernetes-server=$(KUBERNETES) kubernetes-node=$(KUBERNETES) kubernetes-client=$(KUBERNETES) kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4

## Install the chart in a real Kubernetes, and update, break and scale it under load (root; about 45 minutes).
test-outside.kubernetes: $(KUBERNETES_BIN)/helm $(if $(UNKNOWN),,$(RELEASED)/shardstream-$(PREVIOUS) $(RELEASED)/tree-$(PREVIOUS)) | $(LAKE)/minio/bin/minio
	SHARDSTREAM_BEFORE=$(word 2,$^) SHARDSTREAM_BEFORE_TREE=$(word 3,$^) \
	  $(WITH_KUBERNETES) SHARDSTREAM_KUBERNETES=1 $(GO) test -C test/packaging/kubernetes -v -count=1 -timeout 90m -run '/($(RUN))'

# Needs Debian's packages nginx and haproxy.
## Run the shipped configurations of nginx and HAProxy in front of two gateways.
test-outside.proxies:
	$(GO) list -deps -test ./cmd/shardstream ./test/cluster >/dev/null # downloads the modules
	SHARDSTREAM_PROXIES=1 PATH="$$PATH:/usr/sbin" $(OWN_NETWORK) $(GO) test -v -count=1 -parallel 4 -run TestProxies ./test/cluster
