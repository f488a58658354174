# The binaries, archives, debs and rpms of `make dist`. release.mk prepares bin/release/files, and sets the variables.
version: 2
project_name: shardstream
dist: bin/release/goreleaser

# A snapshot needs no git tag, and publishes nothing.
snapshot:
  version_template: "{{ .Env.VERSION }}"
checksum:
  disable: true # release.mk covers the other packages too

builds:
  - id: shardstream
    main: ./cmd/shardstream
    goos: [linux, darwin]
    <<: &build
      goarch: [amd64, arm64]
      flags: [-trimpath, -buildvcs=auto]
      ldflags: [-s -w]
  - id: healthcheck
    main: ./deploy/healthcheck
    binary: healthcheck
    goos: [linux]
    <<: *build

archives:
  - ids: [shardstream]
    builds_info: &root {owner: root, group: root}
    files:
      - {src: bin/release/files/THIRD-PARTY-LICENSES, strip_parent: true, info: *root}
      - {src: bin/release/files/share, dst: share, info: *root}
      - {src: LICENSE, info: *root}
      - {src: README.md, info: *root}
      - {src: CHANGELOG.md, info: *root}
      - {src: docs, info: *root}
      - {src: deploy/setup.sh, info: *root}
      - {src: deploy/systemd, info: *root}
      - {src: deploy/prometheus, info: *root}
      - {src: deploy/proxy, info: *root}
      - {src: deploy/grafana, info: *root}

nfpms:
  - ids: [shardstream]
    formats: [deb, rpm]
    description: |-
      Clustered, durable broker that speaks the API of Amazon Kinesis Data Streams
      Commit: {{ or .Env.COMMIT "unknown" }}
    license: Apache-2.0
    section: net
    homepage: "{{ .Env.HOMEPAGE }}"
    # A deb must have this field, and GoReleaser would make up an address.
    maintainer: '{{ or .Env.MAINTAINER "none" }}'
    recommends: [ca-certificates]
    scripts:
      postinstall: deploy/release/postinstall.sh
      preremove: deploy/release/preremove.sh
    rpm:
      buildhost: localhost
    contents:
      - {src: deploy/systemd/*.yaml, dst: /etc/shardstream/, type: "config|noreplace", file_info: &readable {mode: 0o644}}
      - {src: deploy/systemd/shardstream.sysusers, dst: /usr/lib/sysusers.d/shardstream.conf, file_info: *readable}
      - {src: bin/release/files/*.service, dst: /usr/lib/systemd/system/}
      - {src: deploy/systemd/*.timer, dst: /usr/lib/systemd/system/, file_info: *readable}
      - {src: bin/release/files/share/bash-completion/completions/*, dst: /usr/share/bash-completion/completions/}
      - {src: bin/release/files/share/fish/vendor_completions.d/*, dst: /usr/share/fish/vendor_completions.d/}
      - {src: bin/release/files/share/zsh/site-functions/*, dst: /usr/share/zsh/site-functions/, packager: rpm}
      - {src: bin/release/files/share/zsh/site-functions/*, dst: /usr/share/zsh/vendor-completions/, packager: deb}
      - {src: bin/release/files/share/man/man1/*, dst: /usr/share/man/man1/}
      - {src: deploy/setup.sh, dst: /usr/share/shardstream/, file_info: {mode: 0o755}}
      - {src: deploy/proxy/*, dst: /usr/share/shardstream/proxy/, file_info: *readable}
      - {src: deploy/prometheus/rules.yaml, dst: /usr/share/shardstream/prometheus/, file_info: *readable}
      - {src: deploy/grafana/shardstream.json, dst: /usr/share/shardstream/grafana/, file_info: *readable}
      # Slim systems drop /usr/share/doc at the installation, so the licences are elsewhere.
      - {src: LICENSE, dst: /usr/share/licenses/shardstream/, file_info: *readable}
      - {src: bin/release/files/THIRD-PARTY-LICENSES, dst: /usr/share/licenses/shardstream/}
      - {src: LICENSE, dst: /usr/share/doc/shardstream/copyright, file_info: *readable, packager: deb}
      # rpm removes only the directories that it owns.
      - {dst: /etc/shardstream, type: dir}
      - {dst: /usr/share/shardstream, type: dir}
      - {dst: /usr/share/shardstream/proxy, type: dir}
      - {dst: /usr/share/shardstream/prometheus, type: dir}
      - {dst: /usr/share/shardstream/grafana, type: dir}
      - {dst: /usr/share/licenses/shardstream, type: dir}
