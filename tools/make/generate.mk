# The files that are generated and committed.

.PHONY: generate
## * Generate the console's assets, the protos' code, the command reference and the manifests. Commit them.
generate:
	@$(MAKE) -j1 $(call parts,console proto docs manifests)

## Build the console's assets from their source. Commit them.
generate.console: $(WEB)/node_modules/installed
	cd $(WEB) && npm run --silent build

## Generate the Go code of the protos.
generate.proto:
	$(TOOL) buf generate

## Generate docs/reference/commands.md from the program's help. Commit it.
generate.docs: build
	$(BIN) manual --format markdown >docs/reference/commands.md

## Render deploy/kubernetes and deploy/cert-manager from the Helm chart. Commit them.
generate.manifests: $(KUBERNETES_BIN)/helm
	$(WITH_KUBERNETES) deploy/helm/render.sh

## Save pictures of all views of the console under load, and replace those in docs/images. Commit the latter.
generate.screenshots: build $(WEB)/node_modules/installed
	SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' SHARDSTREAM_SCREENSHOTS=$(CACHE)/screenshots node $(WEB)/test/screenshots.mjs
	@echo "The pictures are in $(CACHE)/screenshots."

test/compat/testdata/%.list: | $(RELEASED)/shardstream-% $(RELEASED)/tree-%
	SHARDSTREAM_PROGRAM=$(RELEASED)/shardstream-$* SHARDSTREAM_TREE=$(RELEASED)/tree-$* SHARDSTREAM_LIST=$(abspath $@) \
	  $(GO) test -count=1 -timeout 20m -run '^TestWriteList$$' ./test/compat

## List the commands, flags, routes and metrics of the previous release, in place of an earlier release's list.
generate.release-lists: test/compat/testdata/$(PREVIOUS).list
	rm -f $(filter-out $<,$(wildcard test/compat/testdata/*.list))
