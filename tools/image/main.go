// Command image writes the last stage of deploy/Dockerfile as an OCI layout for linux/amd64 and
// linux/arm64, from programs that are already built. It needs neither Docker nor root.
package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

var (
	dockerfile = flag.String("dockerfile", "deploy/Dockerfile", "the `file` that has the image's settings")
	rootfs     = flag.String("rootfs", "", "the `folder` that deploy/release/rootfs.sh has written")
	programs   = flag.String("programs", "", "the `folder` with the programs, in linux_amd64 and linux_arm64")
	reference  = flag.String("name", "", "the image's `name:tag`")
	out        = flag.String("o", "", "the `folder` to write")
)

func main() {
	log.SetFlags(0)
	labels := map[string]string{}
	flag.Func("label", "`key=value` for the label org.opencontainers.image.KEY, which is left out if the value is empty", func(s string) error {
		if key, value, _ := strings.Cut(s, "="); value != "" {
			labels["org.opencontainers.image."+key] = value
		}
		return nil
	})
	flag.Parse()
	if err := write(labels); err != nil {
		log.Fatal("image: ", err)
	}
}

func write(labels map[string]string) error {
	tag, err := name.NewTag(*reference)
	if err != nil {
		return err
	}
	config, err := readConfig(*dockerfile)
	if err != nil {
		return err
	}
	config.Labels = labels
	index := v1.ImageIndex(empty.Index)
	for _, arch := range []string{"amd64", "arm64"} {
		image, err := build(arch, config)
		if err != nil {
			return err
		}
		platform := &v1.Platform{OS: "linux", Architecture: arch}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: platform}})
	}
	path, err := layout.Write(*out, empty.Index)
	if err != nil {
		return err
	}
	// Docker and containerd read the first name, and Podman and skopeo the second. containerd knows
	// Docker's registry only as docker.io.
	full := strings.Replace(tag.Name(), name.DefaultRegistry+"/", "docker.io/", 1)
	return path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"io.containerd.image.name": full, "org.opencontainers.image.ref.name": full,
	}))
}

// readConfig returns the settings of the Dockerfile's last stage. It refuses each instruction that
// this program would not carry out as Docker does.
func readConfig(path string) (v1.Config, error) {
	c := v1.Config{Volumes: map[string]struct{}{}, ExposedPorts: map[string]struct{}{}}
	text, err := os.ReadFile(path)
	if err != nil {
		return c, err
	}
	_, stage, found := strings.Cut(string(text), "\nFROM scratch\n")
	if !found {
		return c, fmt.Errorf("%s has no stage FROM scratch", path)
	}
	for line := range strings.SplitSeq(stage, "\n") {
		switch word, rest, _ := strings.Cut(line, " "); {
		case line == "", word == "#":
		case line == "COPY --from=build --chown=65532:65532 /root-fs/ /", line == "COPY --from=build /out/shardstream /out/healthcheck /":
			// These are the two layers of build.
		case word == "USER":
			c.User = rest
		case word == "ENV" && !strings.ContainsAny(rest, ` "'$`):
			c.Env = append(c.Env, rest)
		case word == "VOLUME" && !strings.ContainsAny(rest, " ["):
			c.Volumes[rest] = struct{}{}
		case word == "EXPOSE":
			for port := range strings.FieldsSeq(rest) {
				if !strings.Contains(port, "/") {
					port += "/tcp"
				}
				c.ExposedPorts[port] = struct{}{}
			}
		case word == "ENTRYPOINT" && json.Unmarshal([]byte(rest), &c.Entrypoint) == nil:
		case word == "CMD" && json.Unmarshal([]byte(rest), &c.Cmd) == nil:
		default:
			return c, fmt.Errorf("%s: add the instruction %q to tools/image", path, line)
		}
	}
	return c, nil
}

func build(arch string, config v1.Config) (v1.Image, error) {
	files, err := layer(*rootfs, 65532)
	if err != nil {
		return nil, err
	}
	binaries, err := layer(filepath.Join(*programs, "linux_"+arch), 0)
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{OS: "linux", Architecture: arch, Config: config, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(base, files, binaries)
}

// layer packs a folder. Its files get this owner and group, and modes that do not depend on the umask.
func layer(dir string, owner int) (v1.Layer, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	tree := os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if d.IsDir() {
			return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path + "/", Mode: 0o755, Uid: owner, Gid: owner})
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		content, err := fs.ReadFile(tree, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: path, Size: int64(len(content)), Mode: 0o644, Uid: owner, Gid: owner}
		if info.Mode()&0o100 != 0 {
			header.Mode = 0o755
		}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		_, err = w.Write(content)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}
