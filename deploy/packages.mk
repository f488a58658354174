# The wheel (deploy/python) and the npm packages (deploy/npm). Two targets pack a program that is already built:
#
#   make wheel npm-package BINARY=FILE OS=linux|darwin ARCH=amd64|arm64 NOTICES=FILE OUT=DIR
#
# NOTICES has the licences of the code of others in the program. The targets write these files, where CPU is x64 or arm64:
#
#   OUT/shardstream-VERSION-py3-none-PLATFORM.whl
#   OUT/shardstream-OS-CPU-VERSION.tgz    the program, as the command `shardstream`
#   OUT/shardstream-VERSION.tgz           start(), the same for all platforms
#
# Their manifests, pyproject.toml and package.json, are at the root, where an install from a git URL looks for them.

PYTHON       := $(shell command -v python3)
PYTHON_TOOLS := $(or $(realpath $(CACHE)),$(abspath $(CACHE)))/python-$(firstword $(shell cksum <deploy/python/requirements.txt))
NODE_TOOLS   := deploy/npm/node_modules
NPM_LIBRARY  := $(NODE_TOOLS)/shardstream
VERSION_FILE := cmd/shardstream/VERSION
WHEEL_FILES  := pyproject.toml deploy/python/hatch_build.py $(wildcard deploy/python/src/*/*.*) $(VERSION_FILE)

.PHONY: wheel npm-package pack-arguments test-python test-npm

$(PYTHON_TOOLS)/installed:
	rm -rf $(@D) && python3 -m venv $(@D) && $(@D)/bin/pip install --quiet --disable-pip-version-check -r deploy/python/requirements.txt
	@touch $@

# The empty go.mod hides the Go files that some npm packages contain from `go list ./...`.
$(NODE_TOOLS)/installed: deploy/npm/package-lock.json
	cd deploy/npm && npm ci --no-audit --no-fund --ignore-scripts --silent
	@touch $(@D)/go.mod $@

# $(call stage-program,BINARY,NOTICES) copies the program and the licences to the temporary directory $stage.
stage-program = stage=$$(mktemp -d) && trap 'rm -rf "$$stage"' EXIT && mkdir "$$stage/bin" \
  && install -m 755 '$1' "$$stage/bin/shardstream" && cp LICENSE "$$stage" && cp '$2' "$$stage/THIRD-PARTY-LICENSES"

# $(call pack-wheel,BINARY,OS/ARCH,NOTICES,OUT)
pack-wheel = $(call stage-program,$1,$3) \
  && tar -cf - $(WHEEL_FILES) | tar -xf - -C "$$stage" \
  && mkdir -p '$4' && out=$$(cd '$4' && pwd) && cd "$$stage" \
  && WHEEL_PLATFORM=$2 $(PYTHON_TOOLS)/bin/hatchling build --target wheel --directory "$$out"

# $(call pack-npm-program,BINARY,OS,CPU,NOTICES,OUT). The command is the program itself, so no wrapper has to pass signals on.
pack-npm-program = $(call stage-program,$1,$4) && mkdir -p '$5' \
  && sed "s/@VERSION@/$$(cat $(VERSION_FILE))/; s/@OS@/$2/g; s/@CPU@/$3/g" deploy/npm/program.json >"$$stage/package.json" \
  && npm pack --loglevel warn --pack-destination '$5' "$$stage"

# The tests import the library from here, as users do. A release brings the program in another package, so it builds nothing.
$(NPM_LIBRARY)/package.json: $(NODE_TOOLS)/installed $(wildcard deploy/npm/src/* deploy/npm/*.json) package.json LICENSE
	rm -rf $(@D) && $(NODE_TOOLS)/.bin/tsc --project deploy/npm --outDir $(@D)/lib && cp LICENSE $(@D)
	@node -p 'const { private: _, os, bin, files, scripts, ...library } = require("./package.json");'\
	'library.description += " It needs the package shardstream-OS-CPU beside it."; JSON.stringify(library, null, 2)' >$@

pack-arguments:
	@test -f '$(BINARY)' && test -f '$(NOTICES)' && test -n '$(OUT)' && echo '$(OS)/$(ARCH)' | grep -qxE '(linux|darwin)/(amd64|arm64)' \
	  || { echo 'usage: make wheel|npm-package BINARY=FILE OS=linux|darwin ARCH=amd64|arm64 NOTICES=FILE OUT=DIR'; exit 2; }

wheel: pack-arguments $(PYTHON_TOOLS)/installed
	@$(call pack-wheel,$(BINARY),$(OS)/$(ARCH),$(NOTICES),$(OUT))

npm-package: pack-arguments $(NPM_LIBRARY)/package.json
	@$(call pack-npm-program,$(BINARY),$(OS),$(subst amd64,x64,$(ARCH)),$(NOTICES),$(OUT))
	@npm pack --loglevel warn --pack-destination '$(OUT)' ./$(NPM_LIBRARY)

# Compressing the program takes seconds. So the tests install a wheel with a placeholder, and link the program in its
# place. `make test-outside ONLY=dist` installs the real packages.
$(PYTHON_TOOLS)/wheel-installed: $(PYTHON_TOOLS)/installed $(WHEEL_FILES)
	@rm -rf $(@D)/wheel $(@D)/bin/shardstream
	@$(call pack-wheel,LICENSE,$$($(GO) env GOHOSTOS GOHOSTARCH | paste -sd/ -),LICENSE,$(@D)/wheel)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-index --force-reinstall $(@D)/wheel/*.whl
	@touch $@

PYTEST = ln -sf '$(abspath $(BIN))' $(PYTHON_TOOLS)/bin/shardstream \
  && PYTHONDONTWRITEBYTECODE=1 $(PYTHON_TOOLS)/bin/pytest --quiet --tb=short -p no:cacheprovider
LINK_NPM_PROGRAM = program=$(NODE_TOOLS)/shardstream-$$(node -p 'process.platform + "-" + process.arch')/bin \
  && mkdir -p $$program && ln -sf '$(abspath $(BIN))' $$program/shardstream

test.packages: test-python test-npm ## Test the pytest fixture and the npm package's start().

ifeq ($(PYTHON),)
lint.python test-python:
	@$(call skip,needs python3)
else
lint.python: $(PYTHON_TOOLS)/installed ## Check the wheel with ruff and mypy.
	$(PYTHON_TOOLS)/bin/ruff check --no-cache deploy/python test/packaging/install
	$(PYTHON_TOOLS)/bin/ruff format --no-cache --diff deploy/python test/packaging/install
	$(PYTHON_TOOLS)/bin/mypy --cache-dir $(PYTHON_TOOLS)/mypy

test-python: build $(PYTHON_TOOLS)/wheel-installed
	@$(PYTEST) deploy/python/tests
endif

ifeq ($(NPM),)
lint.npm test-npm:
	@$(call skip,needs node)
else
lint.npm: $(NPM_LIBRARY)/package.json ## Check the npm package with ESLint and tsc.
	cd deploy/npm && npm run --silent lint

test-npm: build $(NPM_LIBRARY)/package.json
	@$(LINK_NPM_PROGRAM)
	@cd deploy/npm && $(OWN_NETWORK) npm test --silent
endif

test.install: $(if $(PYTHON),$(PYTHON_TOOLS)/installed) ## Install with pip and npm from a git URL, and use the fixture beside moto.
ifeq ($(and $(PYTHON),$(NPM)),)
	@$(call skip,needs python3 and node)
else
	PYTHONDONTWRITEBYTECODE=1 $(PYTHON_TOOLS)/bin/pytest --verbose -rfEs --tb=short -p no:cacheprovider test/packaging/install
endif

test-outside.junit: ## Run the JUnit recipe of docs/develop/testing.md, and compile the Testcontainers recipe (needs Java 25 and Maven).
	SHARDSTREAM_CLIENTS=1 $(GO) test -v -count=1 -run '^TestJava' ./test/packaging/recipes

bench.fixture: build $(PYTHON_TOOLS)/wheel-installed $(NPM_LIBRARY)/package.json $(CACHE)/oracles.installed ## Time a pytest suite of 50 tests with our fixture and with moto's server, and the start of a cluster of three.
	@echo 'Shardstream:' && $(PYTEST) deploy/python/bench
	@$(PYTHON_TOOLS)/bin/python -B deploy/python/bench/cluster_start.py
	@$(LINK_NPM_PROGRAM) && node deploy/npm/bench/cluster-start.mjs
	@echo 'moto:' && $(PYTEST) deploy/python/bench --moto=$(abspath $(CACHE))/oracles/venv/bin/python
