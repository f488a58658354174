# The checks that do not run the program.

GO_FILES = $(shell git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')

format: ## Format all Go files.
	@$(TOOL) gofumpt -l -w $(GO_FILES)

lint: ## * Check the format and the style of all sources.
	@$(MAKE) $(call parts,all)

lint.go: ## Check formatting, vet, staticcheck, protos and white space.
	@! $(TOOL) gofumpt -l $(GO_FILES) | grep . || { echo "these files are not formatted (make format)"; exit 1; }
	$(GO) vet -tags=$(TAGS) ./...
	$(TOOL) staticcheck -tags=$(TAGS) ./...
	$(TOOL) buf lint
	@rm -rf $(CACHE)/proto && $(TOOL) buf generate -o $(CACHE)/proto
	@diff -r -x '*.proto' -x doc.go $(CACHE)/proto/proto proto || { echo "the generated code is stale (make generate ONLY=proto)"; exit 1; }
	@tools/white-space.sh

lint.console: $(if $(NPM),$(WEB_MODULES)) ## Check the console's types, format and size, and that its assets match their source.
	@$(if $(NPM),$(WEB)/check.sh $(abspath $(CACHE))/console,$(call skip,needs node))

check: ## * Check licences, known vulnerabilities, and changes of the Kinesis API. The results can change without a commit.
	@$(MAKE) $(call parts,all)

check.vuln: ## Check that the program calls no code with a known vulnerability.
	GO=$(GO) tools/vuln.sh ./cmd/shardstream

check.botocore: ## Check that the newest botocore has no Kinesis operation or member that is new to us.
	$(GO) test -C tools -v -count=1 ./kinesisgen

check.licences: ## List and check the licences of all imported modules and of the console's libraries.
	GO=$(GO) tools/licences.sh
