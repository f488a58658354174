# The checks that do not run the program.

.PHONY: lint check format
## * Check the format and the style of all sources.
lint:
	@$(MAKE) $(call parts,all)

## * Check licences, known vulnerabilities, and changes of the Kinesis API.
check:
	@$(MAKE) $(call parts,all)

GO_FILES = $(shell git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$')

## Check formatting, vet, staticcheck, protos and white space.
lint.go:
	@out=$$($(TOOL) gofumpt -l $(GO_FILES)); test -z "$$out" || { echo "not gofumpt-formatted (make format):"; echo "$$out"; exit 1; }
	$(GO) vet ./...
	$(TOOL) staticcheck ./...
	$(TOOL) buf lint
	@rm -rf $(CACHE)/proto && mkdir -p $(CACHE)/proto && $(TOOL) buf generate -o $(CACHE)/proto \
	  && diff -r -x '*.proto' -x doc.go $(CACHE)/proto/proto proto || { echo "the generated code is stale (make generate ONLY=proto)"; exit 1; }
	@! git grep -nIE '[[:space:]]+$$' -- ':!*.pb.go' ':!$(ASSETS)' || { echo "white space at line ends"; exit 1; }
	@! git grep -lI "$$(printf '\r')" -- ':!$(ASSETS)' || { echo "CRLF line ends"; exit 1; }
	@bad=$$(git ls-files -z ':!*/testdata/*' ':!*.png' ':!$(ASSETS)' | xargs -0 -r sh -c 'for f; do test ! -s "$$f" || test -z "$$(tail -c1 "$$f")" || echo "$$f"; done' sh); \
	  test -z "$$bad" || { echo "no line end at the end of:"; echo "$$bad"; exit 1; }

## Check the console's types, format and size, and that its assets match their source.
lint.console: $(if $(NPM),$(WEB)/node_modules/installed)
	@size=$$(gzip -c $(ASSETS)/* | wc -c); echo "The console has $$size bytes with gzip. The limit is 150000."; test $$size -lt 150000
ifeq ($(NPM),)
	@$(call skip,the check of the source needs node)
else
	cd $(WEB) && npm run --silent check && npm run --silent build -- --outDir $(abspath $(CACHE))/console
	@diff -rq $(CACHE)/console $(ASSETS) || { echo "the console's assets are stale (make generate ONLY=console)"; exit 1; }
endif

## Check that the program calls no code with a known vulnerability.
check.vuln:
	GO=$(GO) tools/vuln.sh ./cmd/shardstream

# Not a part of `make test`, because its result changes without a commit. -v shows why it skips.
## Check that the newest botocore has no Kinesis operation or member that is new to us.
check.botocore:
	$(GO) test -C tools -v -count=1 ./kinesisgen

## List and check the licences of all imported modules and of the console's libraries.
check.licences:
	GO=$(GO) tools/licences.sh

## Format all Go files.
format:
	@$(TOOL) gofumpt -l -w $(GO_FILES)
