# The tests with the software of others, which they install below .cache/.

# Clients call AWS by default, and some servers listen on all interfaces. So the tests get a network of their own if Linux allows it.
OWN_NETWORK = $(shell unshare -rn ip link set lo up 2>/dev/null && echo "unshare -rn sh -c 'ip link set lo up && exec \"\$$@\"' sh")
OUTSIDE     = $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 150m
modules:
	$(GO) mod download

# tools/install.sh has the version of each tool, and installs it again when that has changed.
$(CACHE)/%.installed: FORCE
	@GO=$(GO) tools/install.sh $* $(CACHE)
FORCE:

MINIO     := $(CACHE)/minio.installed
WITH_LAKE := SHARDSTREAM_LAKE=$(abspath $(CACHE))/lake
# To use other programs of Kubernetes, name their folder in KUBERNETES_BIN.
KUBERNETES      = $(if $(KUBERNETES_BIN),,$(CACHE)/kubernetes.installed)
WITH_KUBERNETES = PATH="$(abspath $(or $(KUBERNETES_BIN),$(CACHE)/kubernetes/bin)):$$PATH"

test-outside: ## * Test with the software of others: SDKs, emulators, S3 servers, Iceberg, Kubernetes, package managers (root; hours).
	@$(MAKE) -k -j1 $(call parts,all)

test-outside.clients: clients modules ## Test with SDKs, the KCL, the KPL, Flink and more. CLIENTS selects what to install.
	@test/clients/install.sh $(CLIENTS)
	SHARDSTREAM_CLIENTS=1 $(OUTSIDE) -run '$(RUN)' ./test/e2e/realclients

test-outside.failover: modules ## Follow the disaster recovery page with 50 streams, and with applications of KCL 2, KCL 3 and Spring.
	@test/clients/install.sh kcl2 kcl3 spring
	SHARDSTREAM_CLIENTS=1 $(OUTSIDE) -run ^TestProcedure ./test/cluster/failback

test-outside.oracles: $(CACHE)/oracles.installed modules ## Compare the lease store with dynalite and moto, and a mirror with kinesalite.
	SHARDSTREAM_ORACLES=$(abspath $(CACHE))/oracles $(OUTSIDE) -run '$(RUN)' ./test/e2e/oracles

LAKE_TOOLS = $(MINIO) $(patsubst %,$(CACHE)/%.installed,versitygw catalogs lake-readers) $(WEB_MODULES)
test-outside.lake: build modules $(LAKE_TOOLS) ## Test channels and the archive with real S3 servers, Iceberg catalogs and readers.
	$(WITH_LAKE) $(OUTSIDE) -p 1 -run '$(RUN)' ./gateway/delivery/channels/... ./internal/bucket
	$(WITH_LAKE) SHARDSTREAM_RECORDS=$(or $(RECORDS),10000000) $(OUTSIDE) -run '^TestLake$(RUN)' ./test/cluster
	$(if $(RUN),,$(WITH_LAKE) $(OWN_NETWORK) node --test-reporter=spec $(WEB)/test/lake.mjs)

test-outside.kubernetes: $(KUBERNETES) $(MINIO) $(BEFORE) $(TREES) ## Install, update, break and scale the chart in Kubernetes (root, 45 minutes).
	SHARDSTREAM_BEFORE=$(BEFORE) SHARDSTREAM_BEFORE_TREE=$(lastword $(TREES)) SHARDSTREAM_KUBERNETES=1 \
	  $(WITH_KUBERNETES) $(GO) test -C test/packaging/kubernetes -v -count=1 -timeout 90m -run '/($(RUN))'

test-outside.proxies: modules ## Run the shipped configurations of nginx and HAProxy in front of two gateways.
	SHARDSTREAM_PROXIES=1 PATH="$$PATH:/usr/sbin" $(OUTSIDE) -run ^TestProxies ./test/cluster
