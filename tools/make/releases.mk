# Builds of the releases, for the tests and benchmarks that compare with them. A clone without their commits leaves them out.

# The commits of the releases, the oldest first. test/compat/README.md has the steps for a new one.
RELEASES := 3d19fefade180a7703d3121858507205136b781a ba39108b0f10373252f7920ee77b80d9e63254b3 254df3807355751340cfe38906954b0f35975574 fd6a31d6b6d5ed923d5202e97e3117771939f2fe 9e2d6269a96fb2dd745b64951d52a6dde2bdcec6 88a53e3aff6deea970ffc3727594b5132ac3fe1b 27ffecf1a1b79caa1dbbddfa1e238d8a265ba713 b55966746712805b4dceb43dc12ae34fb254553c
NAMES    := $(shell printf '%.7s ' $(RELEASES))
PREVIOUS := $(lastword $(NAMES))
UNKNOWN  := $(shell for c in $(RELEASES); do git cat-file -e "$$c^{commit}" 2>/dev/null || echo $$c; done)
with-releases = $(if $(UNKNOWN),$(call skip,needs the commits of the releases (git fetch --unshallow)),$1)

# A release never changes, and takes minutes to build. So all clones share the builds, in a directory beside Go's build cache.
RELEASED := $(dir $(shell $(GO) env GOCACHE))shardstream-releases
release   = $(if $(UNKNOWN),,$(1:%=$(RELEASED)/shardstream-%))
BINARIES := $(call release,$(if $(OLDER),$(OLDER) $(PREVIOUS),$(NAMES)))
BEFORE   ?= $(call release,$(PREVIOUS))
TREES    := $(BINARIES:$(RELEASED)/shardstream-%=$(RELEASED)/tree-%)

.PRECIOUS: $(RELEASED)/tree-% $(RELEASED)/shardstream-%
$(RELEASED)/tree-%:
	@rm -rf $@.part && mkdir -p $@.part
	git archive $(filter $*%,$(RELEASES)) | tar -x -C $@.part
	@mv $@.part $@

$(RELEASED)/shardstream-%: | $(RELEASED)/tree-%
	$(GO) build -C $| -buildvcs=false -o $@ ./cmd/shardstream
