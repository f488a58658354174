# The commands of developers and of CI. `make help` lists them, with the text after ## as their help.
# A target can have parts: `make test ONLY=race` makes the target test.race. RUN selects tests, as with `go test -run`.

GO    ?= go
TOOL  := $(GO) tool -modfile=tools/go.mod
CACHE := .cache
BIN   := bin/shardstream

# The standard library is part of the program, and has vulnerabilities too. `make GOTOOLCHAIN=local` uses the installed Go.
export GOTOOLCHAIN := $(shell sed -n 's/^toolchain //p' go.mod)
# The program shows its commit whenever git can name it. Go's default would fail in another user's clone.
export GOFLAGS := $(filter-out -buildvcs%,$(shell $(GO) env GOFLAGS)) -buildvcs=$(if $(shell git rev-parse HEAD 2>/dev/null),auto,false)
# Without cgo, the program needs no libc.
export CGO_ENABLED := 0

# $(call skip,REASON) skips the target, and `make test` repeats that at its end. With CI set, the target fails.
skip = echo "NOTE: $@ is skipped: $1."$(if $(REPORTS), && echo "$1" >>$(REPORTS)/$@.skipped) && test -z "$$CI"

# $(call help,PREFIX,FORMAT) prints the name and the help of each target, or of each part below PREFIX.
help = awk -F':.*\#\# ' 'NF > 1 && $$1 ~ /^$1[a-z0-9-]+$$/ { sub(/^$1/, ""); printf "$2", $$1, $$2 }' $(MAKEFILE_LIST)

# $(call parts,DEFAULTS) returns the parts of the target that ONLY selects. For a wrong name, it returns a target that lists them.
ONLY  :=
comma := ,
named  = $(patsubst $@.all,$(filter $@.%,$(PARTS)),$(addprefix $@.,$(or $(subst $(comma), ,$(ONLY)),$1)))
parts  = --no-print-directory $(if $(filter-out $(PARTS),$(call named,$1)),$@.help,$(call named,$1))

help: ## List the targets.
	@$(call help,,  make %-13s %s\n)
	@echo; echo 'A target with * has parts. ONLY=NAME,NAME selects some, ONLY=all selects all, and ONLY=help lists them.'

%.help:
	@echo 'The parts of make $*:'; $(call help,$*[.],  ONLY=%-14s %s\n)
	@test '$(ONLY)' = help || { echo 'ONLY=$(ONLY) has a name that is not in this list.'; exit 2; }

run: build ## Build, and start a Kinesis endpoint on 127.0.0.1:4567 with its data in ./shardstream-data. FLAGS passes flags of dev.
	@exec $(BIN) dev $(FLAGS)

build: ## Build bin/shardstream.
	$(GO) build -o $(BIN) ./cmd/shardstream

# The console's built assets are committed, so that `make build` needs no node.
WEB         := gateway/console/web
WEB_MODULES := $(WEB)/node_modules/installed
ASSETS      := gateway/console/assets
NPM         := $(shell command -v npm)
export SHARDSTREAM_BROWSER ?= $(shell command -v chromium || command -v chromium-browser || command -v google-chrome)
HAS_BROWSER  = $(and $(NPM),$(SHARDSTREAM_BROWSER))

$(WEB_MODULES): $(WEB)/package-lock.json
	cd $(WEB) && npm ci --no-audit --no-fund --silent && touch node_modules/installed

include $(patsubst %,tools/make/%.mk,releases test outside long bench lint generate)
include deploy/release/release.mk deploy/packages.mk

clean: ## Remove everything that was built or installed, including the builds of the releases.
	rm -rf bin dist lib $(CACHE) $(RELEASED) $(WEB)/node_modules $(NODE_TOOLS) test/clients/*/node_modules test/clients/java/*/target test/clients/go/bin

# `make list-NAME` prints each word of the variable NAME on a line.
list-%:
	@printf '%s\n' $($*)

PARTS := $(shell sed -n 's/^\([a-z-]*[.][a-z0-9-]*\):.*\#\# .*/\1/p' $(MAKEFILE_LIST))
.PHONY: $(shell sed -n 's/^\([a-z0-9.-]*\):.*\#\# .*/\1/p' $(MAKEFILE_LIST))
