//go:build linux

// Package kubernetes installs the Helm chart in a real Kubernetes, and updates, breaks and scales
// the installation while clients put records. The control plane and three nodes with containerd run
// in namespaces that have no connection to other networks, and end with the test.
//
// The tests run only if SHARDSTREAM_KUBERNETES is set, as `make test-outside ONLY=kubernetes` does.
// deploy/helm/README.md lists what they need.
package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// dir has the programs, the state and the logs of the Kubernetes cluster. It is empty unless this
// process runs in the test's namespaces.
var dir = os.Getenv("SHARDSTREAM_KUBERNETES_DIR")

func TestMain(m *testing.M) {
	if os.Getenv("SHARDSTREAM_KUBERNETES") == "" || dir != "" {
		os.Exit(m.Run())
	}
	if err := runInNamespaces(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func needsKubernetes(t *testing.T) {
	t.Helper()
	if dir == "" {
		t.Skip("run make test-outside ONLY=kubernetes; it needs root, Helm and the programs of Kubernetes")
	}
}

// runInNamespaces runs this test program again as the first process of new namespaces. When that
// process ends, the kernel kills all others.
func runInNamespaces() error {
	if os.Geteuid() != 0 {
		return errors.New("the test needs root for its namespaces")
	}
	for _, program := range strings.Fields("containerd ctr runc nft ip openssl /usr/lib/cni/ptp") {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is missing: apt-get install containerd runc containernetworking-plugins nftables iproute2 openssl", program)
		}
	}
	dir, err := os.MkdirTemp("", "shardstream-kubernetes-")
	if err != nil {
		return err
	}
	cgroups, err := cgroupsNamed(filepath.Base(dir))
	if err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", dir, "shardstream/cmd/shardstream", "./testdata/pause")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return errors.Join(fmt.Errorf("go build: %w\n%s", err, out), os.RemoveAll(dir))
	}

	runtime.LockOSThread() // Pdeathsig follows the thread
	tests := exec.CommandContext(ctx, os.Args[0], os.Args[1:]...)
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	tests.Env = append(os.Environ(), "SHARDSTREAM_KUBERNETES_DIR="+dir, "CGROUPS="+strings.Join(cgroups, " "),
		"HOME="+dir, "KUBECONFIG="+dir+"/kubeconfig", "NO_PROXY=*", "no_proxy=*")
	// With Unshareflags, Go makes all mounts private.
	tests.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(tests.Run(), removeCgroups(cgroups)); err != nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}

// cgroupsNamed returns the path of a cgroup with this name below each cgroup of this process.
func cgroupsNamed(name string) (paths []string, err error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	for line := range strings.FieldsSeq(string(text)) {
		if f := strings.SplitN(line, ":", 3); f[1] != "" {
			paths = append(paths, filepath.Join("/sys/fs/cgroup", strings.TrimPrefix(f[1], "name="), f[2], name))
		}
	}
	if err == nil && len(paths) == 0 {
		err = errors.New("the test needs cgroup v1: boot with systemd.unified_cgroup_hierarchy=0")
	}
	return paths, err
}

func removeCgroups(roots []string) (err error) {
	var all []string
	for _, root := range roots {
		_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error { // a root exists only if a node has started
			if err == nil && d.IsDir() {
				all = append(all, path)
			}
			return err
		})
	}
	for _, path := range slices.Backward(all) {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
