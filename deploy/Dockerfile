# An image that has little more than the static binary. Build it in the repository's root:
#
#   docker build -f deploy/Dockerfile -t shardstream .
#
# --build-arg VERSION=... replaces the version that the program shows.
#
# Without arguments, the container runs a single node (shardstream dev) that requires HTTPS and
# signed requests. docs/start/install.md shows how to give it access keys. To run another command, add
# it: "docker run shardstream broker ...".

FROM --platform=$BUILDPLATFORM golang:1.27.5 AS build
WORKDIR /src
# The modules have their own layer, so that Docker downloads them again only if they change.
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH VERSION
# Without cgo, the binary needs no libc. The cache saves a full compilation after each changed file.
RUN --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -trimpath -ldflags "-s -w -X main.version=$VERSION" -o /out/shardstream ./cmd/shardstream \
 && CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -trimpath -ldflags "-s -w" -o /out/healthcheck ./deploy/healthcheck
# A new volume gets the owner of the directory in the image, so create the directories here.
RUN mkdir -p /setup-fs/certs/broker /setup-fs/certs/gateway /setup-fs/certs/operator /setup-fs/certs/keys \
 && deploy/release/rootfs.sh /root-fs /etc/ssl/certs/ca-certificates.crt

# compose.yaml creates its secrets with this image, because setup.sh needs a shell.
FROM busybox:1.37 AS setup
COPY --from=build --chown=65532:65532 /setup-fs/ /
COPY --from=build --chmod=755 /out/shardstream /src/deploy/setup.sh /bin/
USER 65532:65532

# `make dist` reads this stage too (tools/image).
FROM scratch
COPY --from=build --chown=65532:65532 /root-fs/ /
COPY --from=build /out/shardstream /out/healthcheck /
# Use the number. Kubernetes' runAsNonRoot cannot check a name.
USER 65532:65532
# Use a directory below the mount, because the root of a new disk may contain lost+found.
ENV SHARDSTREAM_DATA_DIR=/var/lib/shardstream/data
VOLUME /var/lib/shardstream
# 4567 is the Kinesis API. A broker has 7070 (gRPC), 7071 (raft), 7072 (gossip) and 7073
# (admin). A gateway has 7083 (admin).
EXPOSE 4567 7070 7071 7072/tcp 7072/udp 7073 7083
ENTRYPOINT ["/shardstream"]
CMD ["dev", "--listen=:4567", "--tls=true", "--auth=sigv4", "--credentials=/etc/shardstream/keys/keys.yaml", "--audit-log=-"]
