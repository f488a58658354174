package dist

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

const imageFile = "shardstream_%s_image.oci.tar"

// blob has the members that the test reads of an index, a manifest or a configuration.
type blob struct {
	Digest, Architecture string
	Manifests, Layers    []blob
	Config               struct {
		Digest, User          string
		Env, Entrypoint, Cmd  []string
		Volumes, ExposedPorts map[string]any
		Labels                map[string]string
	}
}

func blobPath(digest string) string { return "blobs/" + strings.Replace(digest, ":", "/", 1) }

func readBlob(t *testing.T, path string) (b blob) {
	t.Helper()
	must(t, json.Unmarshal([]byte(run(t, "cat", path)), &b))
	return b
}

// unpackImage writes the files of a platform's image to the folder "files", and compares its settings with the Dockerfile.
func unpackImage(t *testing.T, p platform, dockerfile string) {
	run(t, "tar", "-xf", file(t, imageFile))
	for _, entry := range readBlob(t, blobPath(readBlob(t, "index.json").Manifests[0].Digest)).Manifests {
		manifest := readBlob(t, blobPath(entry.Digest))
		image := readBlob(t, blobPath(manifest.Config.Digest))
		if image.Architecture != p.arch {
			continue
		}
		for _, layer := range manifest.Layers {
			run(t, "tar", "-xzf", blobPath(layer.Digest), "--numeric-owner", "-C", "files")
		}
		c := image.Config
		list := func(words []string) string { return `["` + strings.Join(words, `", "`) + `"]` }
		set := func(m map[string]any) string { return strings.Join(slices.Sorted(maps.Keys(m)), " ") }
		contains(t, "the Dockerfile", strings.ReplaceAll(dockerfile, "/tcp", ""),
			"\nUSER "+c.User+"\n", "\nENV "+strings.Join(c.Env, " ")+"\n", "\nVOLUME "+set(c.Volumes)+"\n",
			"\nEXPOSE "+strings.ReplaceAll(set(c.ExposedPorts), "/tcp", "")+"\n", "\nENTRYPOINT "+list(c.Entrypoint)+"\n", "\nCMD "+list(c.Cmd)+"\n")
		contains(t, "the labels", fmt.Sprint(c.Labels), "version:"+version, "revision:"+commit)
	}
	checkBinary(t, "files/healthcheck", p)
	contains(t, "the CA roots", run(t, "cat", "files/etc/ssl/certs/ca-certificates.crt"), "BEGIN CERTIFICATE")
	contains(t, "the volume", run(t, "stat", "-c", "%u:%g", "files/var/lib/shardstream"), "65532:65532")
}

// tryImage runs the image without arguments, so with HTTPS and signed requests, in a containerd of its own.
func tryImage(t *testing.T) {
	dir, err := os.Getwd()
	must(t, err)
	must(t, os.WriteFile("containerd.toml", fmt.Appendf(nil, `version = 2
root = %q
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.grpc.v1.cri", "io.containerd.snapshotter.v1.aufs"]
grpc.address = "/run/test.sock"
`, dir+"/containerd"), 0o600))
	daemon := proctest.Start(t, "containerd", "containerd.log", launcher{"containerd"}.command(t, "--config", "containerd.toml"))
	ctr := launcher{"ctr", "--address", "/run/test.sock"}
	proctest.Eventually(t, func() error {
		must(t, daemon.Err())
		return ctr.command(t, "version").Run()
	})
	ctr.run(t, "images", "import", "--snapshotter", "native", file(t, imageFile))
	name := strings.TrimSpace(ctr.run(t, "images", "list", "--quiet"))
	contains(t, "the image's name", name, "/shardstream:"+version)

	must(t, os.Mkdir("keys", 0o755))
	must(t, os.WriteFile(filepath.Join("keys", "keys.yaml"), []byte("keys:\n  - access-key: test\n    secret-key: "+secret+"\n"), 0o644))
	node := proctest.Start(t, "the container", "container.log", ctr.command(t, "run", "--rm", "--snapshotter", "native", "--net-host", "--cgroup", "",
		"--mount", "type=bind,options=rbind:ro,dst=/etc/shardstream/keys,src="+dir+"/keys", "--env", "SHARDSTREAM_HTTP_LISTEN=127.0.0.1:7083", name, "node"))
	node.Banner(t, "endpoint")
	// The node is the container's first process, and nsenter gives each client the container's files.
	pid := strings.Fields(ctr.run(t, "tasks", "list"))[4]
	contains(t, "the node's status", run(t, "cat", "/proc/"+pid+"/status"), "Uid:\t65532")
	inside := launcher{"env", "AWS_CA_BUNDLE=/var/lib/shardstream/data/tls/cert.pem", "nsenter", "--target", pid, "--mount", "--setuid", "65532"}
	inside.run(t, "/healthcheck", "http://127.0.0.1:7083/readyz")
	contains(t, "--version", inside.run(t, "/shardstream", "--version"), "shardstream "+version+" (commit "+commit[:12])
	putAndRead(t, append(inside, "/shardstream"), "https://127.0.0.1:4567")
	node.Stop(t, syscall.SIGTERM)
	daemon.Stop(t, syscall.SIGTERM)
}
