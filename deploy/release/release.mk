# The targets that install the program and make a release. The Makefile includes this file.

.PHONY: deb

# Only some shells expand the ~ in PREFIX=~/.local.
PREFIX ?= /usr/local
TARGET  = $(DESTDIR)$(if $(filter ~ ~/%,$(firstword $(PREFIX))),$(HOME)$(patsubst ~%,%,$(PREFIX)),$(PREFIX))

BASH_FILE := share/bash-completion/completions/shardstream
ZSH_FILE  := share/zsh/site-functions/_shardstream
FISH_FILE := share/fish/vendor_completions.d/shardstream.fish
MAN_FILE  := share/man/man1/shardstream.1
SHARED    := $(BASH_FILE) $(ZSH_FILE) $(FISH_FILE) $(MAN_FILE)

# $(call stage,DIR) builds what `make install` installs.
define stage
rm -rf $(1) && umask 022 && mkdir -p $(addprefix $(1)/,$(dir $(SHARED)))
$(GO) build -trimpath -ldflags '-s -w' -o $(1)/bin/shardstream ./cmd/shardstream
umask 022 && cd $(1) && bin/shardstream completion bash >$(BASH_FILE) && bin/shardstream completion zsh >$(ZSH_FILE) \
  && bin/shardstream completion fish >$(FISH_FILE) && bin/shardstream manual --format man >$(MAN_FILE)
endef

install: ## Install the program, its completions and its man page below PREFIX (/usr/local). SUDO=sudo copies as root.
	@umask 022 && $(SUDO) mkdir -p "$(TARGET)/bin" && $(SUDO) test -w "$(TARGET)/bin" \
	  || { echo "You may not write to $(TARGET)/bin. Run \"make install PREFIX=~/.local\" or \"make install SUDO=sudo\"."; exit 1; }
	@echo "Building shardstream. The first build takes a few minutes."
	@$(call stage,bin/install)
	@umask 022 && for file in $(SHARED); do \
	  $(SUDO) mkdir -p "$(TARGET)/$${file%/*}" && $(SUDO) install -m 644 bin/install/$$file "$(TARGET)/$$file" || exit; \
	done
	@$(SUDO) install -m 755 bin/install/bin/shardstream "$(TARGET)/bin/shardstream"
	@echo "Installed $(TARGET)/bin/shardstream."
	@test -n "$(DESTDIR)" || case ":$$PATH:" in *":$(TARGET)/bin:"*) ;; *) echo "NOTE: add $(TARGET)/bin to your PATH." ;; esac

uninstall: ## Remove what `make install` has installed below PREFIX.
	$(SUDO) rm -f $(foreach file,bin/shardstream $(SHARED),"$(TARGET)/$(file)")

# The settings of a release, which have no defaults. The packages name HOMEPAGE and MAINTAINER. The
# image and the chart use the name REGISTRY/shardstream.
dist deb: export HOMEPAGE   ?=
dist deb: export MAINTAINER ?=
dist deb: export REGISTRY   ?=
dist deb: export VERSION    := $(shell cat cmd/shardstream/VERSION)
dist deb: export COMMIT      = $(shell test -e .git && git rev-parse HEAD)

RELEASE_PACKAGES := goreleaser=2.11.2 syft=1.44.0 kubernetes-helm=4.2.0 ca-certificates=2026.10.18
RELEASE_TOOLS    := $(CACHE)/release-$(firstword $(shell echo $(RELEASE_PACKAGES) | cksum))
PLATFORMS        := linux_amd64 linux_arm64 darwin_amd64 darwin_arm64
IMAGE             = $(if $(REGISTRY),$(REGISTRY:%/=%)/)shardstream
# deploy/release/goreleaser.yaml names these folders too.
WORK  := bin/release
FILES := $(WORK)/files
BUILT := $(WORK)/goreleaser
READY := $(WORK)/dist

$(RELEASE_TOOLS)/installed:
	@command -v micromamba >/dev/null || { echo "The tools for a release come from conda-forge. Install micromamba first."; exit 1; }
	micromamba create --yes --quiet --override-channels --channel conda-forge --prefix $(abspath $(@D)) $(RELEASE_PACKAGES)
	touch $@

GORELEASER := umask 022 && $(RELEASE_TOOLS)/bin/goreleaser release --snapshot --timeout 2h

# package_files writes the generated files that the packages contain.
define package_files
@$(call stage,$(FILES))
gzip -9n $(FILES)/$(MAN_FILE)
umask 022 && GO=$(GO) tools/notices.sh >$(FILES)/THIRD-PARTY-LICENSES
umask 022 && for unit in deploy/systemd/*.service; do sed 's|=/usr/local/bin/|=/usr/bin/|' $$unit >$(FILES)/$${unit##*/} || exit; done
endef

dist: $(RELEASE_TOOLS)/installed ## Write archives, debs, rpms, the image, the chart, wheels and npm packages to dist/. It publishes nothing.
	@for tool in python3 npm sha256sum; do command -v $$tool >/dev/null || { echo "make dist needs $$tool, which is not on your PATH."; exit 1; }; done
	rm -rf dist $(WORK) && mkdir -p $(READY)
	@echo "== Completions, the man page, licences and units"
	$(package_files)
	@echo "== Archives, debs and rpms. The first build of each platform takes a few minutes."
	$(GORELEASER) --config deploy/release/goreleaser.yaml
	mv $(BUILT)/*.tar.gz $(BUILT)/*.deb $(BUILT)/*.rpm $(READY)
	for platform in $(PLATFORMS); do mkdir $(BUILT)/$$platform && mv $(BUILT)/*_$${platform}_*/* $(BUILT)/$$platform || exit; done
	@echo "== The image"
	GO=$(GO) deploy/release/rootfs.sh $(WORK)/rootfs $(RELEASE_TOOLS)/ssl/cacert.pem
	$(GO) build -C tools -o ../$(WORK)/image ./image
	$(WORK)/image -rootfs $(WORK)/rootfs -programs $(BUILT) -name "$(IMAGE):$(VERSION)" -o $(WORK)/oci -label title=shardstream \
	  -label version=$(VERSION) -label revision=$(COMMIT) -label licenses=Apache-2.0 -label "url=$$HOMEPAGE" -label "authors=$$MAINTAINER"
	tar -c -f $(READY)/shardstream_$(VERSION)_image.oci.tar -C $(WORK)/oci oci-layout index.json blobs
	@echo "== The chart"
	cp -RL deploy/helm/shardstream $(WORK)/chart && cp LICENSE $(WORK)/chart
	sed 's|^  repository: shardstream$$|  repository: $(IMAGE)|' deploy/helm/shardstream/values.yaml >$(WORK)/chart/values.yaml
	test -z "$$HOMEPAGE" || printf 'home: >-\n  %s\n' "$$HOMEPAGE" >>$(WORK)/chart/Chart.yaml
	test -z "$$MAINTAINER" || printf 'maintainers:\n  - name: >-\n      %s\n' "$$MAINTAINER" >>$(WORK)/chart/Chart.yaml
	$(RELEASE_TOOLS)/bin/helm package $(WORK)/chart --destination $(WORK) --app-version $(VERSION)$(if $(COMMIT),-$(shell printf %.7s $(COMMIT)))
	mv $(WORK)/shardstream-$(VERSION).tgz $(READY)/shardstream_$(VERSION)_chart.tgz
	@echo "== Wheels and npm packages"
	for platform in $(PLATFORMS); do \
	  $(MAKE) -s wheel npm-package OS=$${platform%_*} ARCH=$${platform#*_} BINARY=$(BUILT)/$$platform/shardstream \
	    NOTICES=$(FILES)/THIRD-PARTY-LICENSES OUT=$(READY) || exit; \
	done
	@echo "== Bills of materials, of the Go modules and the console's libraries"
	for platform in $(PLATFORMS); do \
	  mkdir $(WORK)/$$platform && cp $(BUILT)/$$platform/shardstream $(WEB)/package-lock.json $(WORK)/$$platform \
	  && SYFT_CHECK_FOR_APP_UPDATE=false SYFT_GOLANG_SEARCH_LOCAL_MOD_CACHE_LICENSES=true $(RELEASE_TOOLS)/bin/syft scan --quiet dir:$(WORK)/$$platform \
	    --source-name shardstream --source-version $(VERSION) --output spdx-json=$(READY)/shardstream_$(VERSION)_$$platform.spdx.json || exit; \
	done
	cd $(READY) && sha256sum * >../SHA256SUMS && mv ../SHA256SUMS .
	mv $(READY) dist && ls -l dist

# The test gets its own mounts, network and processes, so that it leaves nothing on the machine.
test-outside.dist: dist ## Install each package of dist/ and a clone, and put and read a record with each (root, Debian).
	SHARDSTREAM_DIST=$(abspath dist) $(GO) test -v -count=1 -timeout 30m -exec 'unshare --mount --net --pid --kill-child --mount-proc' ./test/packaging/dist

# deb writes only the deb for this machine's processor, to $(WORK)/shardstream.deb.
deb: $(RELEASE_TOOLS)/installed
	$(package_files)
	sed -e 's/goos: .*/goos: [linux]/' -e "s/goarch: .*/goarch: [$$($(GO) env GOHOSTARCH)]/" -e 's/formats: .deb, rpm./formats: [deb]/' \
	  deploy/release/goreleaser.yaml >$(WORK)/deb.yaml
	$(GORELEASER) --clean --skip archive --config $(WORK)/deb.yaml
	mv $(BUILT)/*.deb $(WORK)/shardstream.deb

# A release's deb has that release's program, units, scripts and goreleaser.yaml.
PREVIOUS_DEB := $(RELEASED)/$(PREVIOUS).deb
$(RELEASED)/%.deb: | $(RELEASE_TOOLS)/installed
	rm -rf $@.tree && git clone --quiet --shared --no-checkout . $@.tree && git -C $@.tree checkout --quiet $(filter $*%,$(RELEASES))
	cd $@.tree && make -f $(CURDIR)/deploy/release/release.mk deb GO=$(GO) CACHE=$(abspath $(CACHE))
	mv $@.tree/$(WORK)/shardstream.deb $@ && rm -rf $@.tree

# The system that test/packaging/hosts boots. It comes from apt's mirror, or else from debootstrap's default.
DEBIAN        ?= bookworm
DEBIAN_MIRROR ?= $(firstword $(shell apt-get indextargets --format '$$(REPO_URI)' 'Label: Debian' 2>/dev/null))
$(CACHE)/debian-$(DEBIAN).tar:
	@test "$$(id -u)" = 0 && command -v debootstrap >/dev/null \
	  || { echo "This needs root, and: apt-get install --no-install-recommends debootstrap systemd-container iproute2"; exit 1; }
	rm -rf $@.root && mkdir -p $@.root
	unshare --mount debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus $(DEBIAN) $@.root $(DEBIAN_MIRROR)
	tar -c -f $@.part -C $@.root --numeric-owner --exclude '*.deb' --exclude './var/lib/apt/lists/*_*' . && mv $@.part $@ && rm -rf $@.root

test-outside.hosts: $(CACHE)/debian-$(DEBIAN).tar $(PREVIOUS_DEB) deb clients $(MINIO) ## Boot three Debian machines with systemd, follow the manual with the deb, and crash, reboot and update them (root, Debian).
	SHARDSTREAM_DEBIAN=$(abspath $<) SHARDSTREAM_DEB=$(abspath $(WORK))/shardstream.deb SHARDSTREAM_PREVIOUS_DEB=$(PREVIOUS_DEB) \
	  $(WITH_LAKE) \
	  $(GO) test -v -count=1 -timeout 55m -run '$(RUN)' -exec 'unshare --mount --net --cgroup --pid --kill-child --mount-proc' ./test/packaging/hosts

# A script starts qemu, so the machine needs no binfmt_misc. Without it, the program can't start itself, so the subtests that
# run `shardstream work` are left out. The tests of readers and encryption run the assembly of libraries.
QEMU     ?= qemu-aarch64-static
ARM64    := $(abspath bin/arm64)
ASSEMBLY  = $(sort $(dir $(shell git ls-files '*.s')))
test-outside.arm64: clients modules ## Run the arm64 build under qemu: the README, the guides, and the tests of the record log and of packages with assembly (Linux).
	@command -v $(QEMU) >/dev/null || { echo "This needs $(QEMU): apt-get install --no-install-recommends qemu-user-static"; exit 1; }
	GOARCH=arm64 $(GO) build -trimpath -ldflags '-s -w' -o $(ARM64)/program ./cmd/shardstream
	printf '#!/bin/sh\nexec $(QEMU) "$(ARM64)/program" "$$@"\n' >$(ARM64)/shardstream && chmod +x $(ARM64)/shardstream
	$(ARM64)/shardstream version
	CI=1 SHARDSTREAM_PROGRAM=$(ARM64)/shardstream $(OWN_NETWORK) $(GO) test -v -count=1 -timeout 40m \
	  -run '^Test(Smoke|Guides)' -skip '/-queue$$' ./test/e2e
	GOARCH=arm64 $(GO) test -v -trimpath -vet=off -short -count=1 -timeout 60m -exec $(QEMU) ./broker/storage/recordlog/... $(ASSEMBLY:%=./%)
