//go:build linux

// Package statefulset tests how the pods of deploy/kubernetes start, stop and move, without
// Kubernetes. Each pod is a process with the arguments of its manifest, in its own network namespace.
// A replaced pod has another address and the same disk. Writers without retries put meanwhile,
// through a gateway in another namespace. The pods read the secrets of deploy/setup.sh.
//
// The tests need root and ip(8), and run only if SHARDSTREAM_NETNS is set, as `make test-outside ONLY=statefulset`
// does. The namespaces have no connection to other networks.
package statefulset

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"shardstream/test/harness/proctest"
)

// program is the path of the shardstream program, which TestMain builds.
var program string

func TestMain(m *testing.M) {
	if os.Getenv("SHARDSTREAM_NETNS") == "" {
		os.Exit(m.Run()) // all tests are skipped
	}
	os.Exit(proctest.Run(&program, m.Run, "CGO_ENABLED=0")) // selects Go's own resolver, as in the image
}

func needsNamespaces(t *testing.T) {
	t.Helper()
	if os.Getenv("SHARDSTREAM_NETNS") == "" {
		t.Skip("set SHARDSTREAM_NETNS=1 or run make test-outside ONLY=statefulset; it needs root for network namespaces")
	}
	if os.Geteuid() != 0 {
		t.Fatal("needs root for network namespaces")
	}
}

// manifestContainer returns the arguments and the readiness path of a manifest's first container.
// In the arguments, it replaces each key of variables with its value.
func manifestContainer(t *testing.T, file string, variables map[string]string) (args []string, readyPath string) {
	t.Helper()
	f, err := os.Open(filepath.Join("../../deploy/kubernetes", file))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for d := yaml.NewDecoder(f); ; {
		var o struct {
			Spec struct {
				Template struct {
					Spec struct {
						Containers []struct {
							Args           []string
							ReadinessProbe struct {
								HTTPGet struct{ Path string } `yaml:"httpGet"`
							} `yaml:"readinessProbe"`
						}
					}
				}
			}
		}
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			t.Fatalf("%s has no pods", file)
		} else if err != nil {
			t.Fatal(err)
		}
		containers := o.Spec.Template.Spec.Containers
		if len(containers) == 0 {
			continue
		}
		for _, a := range containers[0].Args {
			for name, value := range variables {
				a = strings.ReplaceAll(a, name, value)
			}
			if strings.Contains(a, "$(") {
				t.Fatalf("%s: %s contains an unknown variable", file, a)
			}
			args = append(args, a)
		}
		return args, containers[0].ReadinessProbe.HTTPGet.Path
	}
}
