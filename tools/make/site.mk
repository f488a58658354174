# The manual as a site with search.

.PHONY: site
SITE     := bin/site
ZENSICAL := $(CACHE)/zensical

## * Build the manual as a site with search in bin/site.
site:
	@$(MAKE) $(call parts,pages)

$(ZENSICAL)/installed: tools/site/requirements.txt
	rm -rf $(@D) && python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-deps -r $<
	@touch $@

# Zensical works on a copy, because it takes the folder .cache beside its settings for its own.
## Build the pages. A link to a missing page or heading fails.
site.pages: $(ZENSICAL)/installed
	@rm -rf $(SITE) $(CACHE)/site && mkdir -p bin $(CACHE)/site && cp -R docs tools/site/zensical.toml $(CACHE)/site
	@cp $(WEB)/public/icon.svg tools/site/site.css $(CACHE)/site/docs
	@for page in docs/*/*.md; do sed -E -f tools/site/pipes.sed $$page >$(CACHE)/site/$$page || exit; done
	$(ZENSICAL)/bin/zensical build --strict --config-file $(CACHE)/site/zensical.toml
	@mv $(CACHE)/site/site $(SITE)
	@echo 'To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory $(SITE)'

## On request and in CI: check the pages and the search in headless Chromium.
site.browser: site.pages
ifeq ($(and $(NPM),$(SHARDSTREAM_BROWSER)),)
	@$(call skip,needs node and Chromium)
else
	@$(MAKE) --no-print-directory -s $(WEB)/node_modules/installed
	SHARDSTREAM_BROWSER='$(SHARDSTREAM_BROWSER)' node --test-reporter=spec $(WEB)/test/site.mjs $(SITE)
endif
