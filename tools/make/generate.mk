# The files that are generated and committed, and the manual as a site.

generate: ## * Generate the console's assets, the protos' code, the command reference and the manifests. Commit them.
	@$(MAKE) -j1 $(call parts,console proto docs manifests)

generate.console: $(WEB_MODULES) ## Build the console's assets from their source.
	cd $(WEB) && npm run --silent build

generate.proto: ## Generate the Go code of the protos.
	$(TOOL) buf generate

generate.docs: build ## Generate docs/reference/commands.md from the program's help.
	$(BIN) manual --format markdown >docs/reference/commands.md

generate.manifests: $(KUBERNETES) ## Render deploy/kubernetes and deploy/cert-manager from the Helm chart.
	$(WITH_KUBERNETES) deploy/helm/render.sh

generate.screenshots: build $(WEB_MODULES) ## Replace the pictures in docs/images, and save all views in .cache/screenshots.
	SHARDSTREAM_SCREENSHOTS=$(CACHE)/screenshots node $(WEB)/test/screenshots.mjs

LIST = test/compat/testdata/$(PREVIOUS).list
generate.release-lists: $(BEFORE) $(TREES) ## List the commands, flags, routes and metrics of the previous release, in place of an older list.
	SHARDSTREAM_PROGRAM=$(BEFORE) SHARDSTREAM_TREE=$(lastword $(TREES)) SHARDSTREAM_LIST=$(abspath $(LIST)) \
	  $(GO) test -count=1 -timeout 20m -run ^TestWriteList ./test/compat
	rm -f $(filter-out $(LIST),$(wildcard test/compat/testdata/*.list))

site: ## * Build the manual as a site with search in bin/site.
	@$(MAKE) $(call parts,pages)

site.pages: $(CACHE)/zensical.installed ## Build the pages. A link to a missing page or heading fails.
	@tools/site/build.sh $(CACHE) bin/site

site.browser: site.pages $(if $(HAS_BROWSER),$(WEB_MODULES)) ## Check the pages and the search in headless Chromium.
	@$(if $(HAS_BROWSER),node --test-reporter=spec $(WEB)/test/site.mjs bin/site,$(call skip,needs node and Chromium))
