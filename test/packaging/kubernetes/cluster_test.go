//go:build linux

package kubernetes

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const chart = "../../../deploy/helm/shardstream"

var must = testkit.Must

// try runs a command and returns its standard output.
func try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), proctest.MaxWait+time.Minute)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = &stderr
	cmd.WaitDelay = 10 * time.Second // the children of a killed shell keep its output open
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

// run runs a command that must succeed. It splits line at spaces, and appends more.
func run(t *testing.T, line string, more ...string) string {
	t.Helper()
	out, err := try(append(strings.Fields(line), more...)...)
	must(t, err)
	return out
}

// await works like proctest.Eventually, but checks less often, because kubectl is expensive.
func await(t *testing.T, check func() error) {
	t.Helper()
	ticks := time.Tick(time.Second)
	proctest.Eventually(t, func() error {
		err := check()
		if err != nil {
			<-ticks
		}
		return err
	})
}

// script returns the command for a script in testdata. The script's output goes to the file log.
func script(t *testing.T, log, name string, args ...string) *exec.Cmd {
	t.Helper()
	path, err := filepath.Abs("testdata/" + name)
	must(t, err)
	out, err := os.Create(filepath.Join(dir, log))
	must(t, err)
	t.Cleanup(func() { out.Close() })
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, out, out
	return cmd
}

// version returns the tag of the chart's image in a source tree.
func version(t *testing.T, tree string) string {
	t.Helper()
	text, err := os.ReadFile(tree + "/cmd/shardstream/VERSION")
	must(t, err)
	return strings.TrimSpace(string(text))
}

// nodes has the first process of each node, by the node's name.
type nodes map[string]*exec.Cmd

// startKubernetes starts the control plane and three nodes. They end with this process.
func startKubernetes(t *testing.T) nodes {
	writeImage(t, "pause", "dev", filepath.Join(dir, "pause"))
	writeImage(t, "shardstream", version(t, "../../.."), filepath.Join(dir, "shardstream"))
	if previousTree != "" {
		writeImage(t, "shardstream", version(t, previousTree), os.Getenv("SHARDSTREAM_BEFORE"))
	}
	must(t, script(t, "control.log", "control.sh").Run())
	n := nodes{}
	for _, name := range []string{"node1", "node2", "node3"} {
		n.start(t, name)
	}
	n.awaitReady(t)
	return n
}

func (n nodes) start(t *testing.T, name string) {
	t.Helper()
	number := strings.TrimPrefix(name, "node")
	cmd := script(t, name+".log", "node.sh", number)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC}
	stdin, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	n[name] = cmd
	run(t, fmt.Sprintf("ip link add %s up master br0 type veth peer name eth0 address 02:00:00:00:00:0%s netns %d", name, number, cmd.Process.Pid))
	_, err = fmt.Fprintln(stdin)
	must(t, err)
}

func (n nodes) awaitReady(t *testing.T) {
	t.Helper()
	await(t, func() error {
		_, err := try(strings.Fields("kubectl wait --for=condition=Ready node/node1 node/node2 node/node3")...)
		return err
	})
}

// kill cuts a node's network first, so that its peers get no reset, as after a loss of power.
func (n nodes) kill(t *testing.T, name string) {
	t.Helper()
	run(t, "ip link delete", name)
	must(t, n[name].Process.Kill())
	_ = n[name].Wait() // it reports the kill
}

// writeImage writes the image NAME:TAG, which has only the program at path as /NAME, in the format of "docker save".
func writeImage(t *testing.T, name, tag, path string) {
	t.Helper()
	archive := func(files map[string][]byte) []byte {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for name, content := range files {
			must(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
			_, err := w.Write(content)
			must(t, err)
		}
		must(t, w.Close())
		return b.Bytes()
	}
	program, err := os.ReadFile(path)
	must(t, err)
	layer := archive(map[string][]byte{name: program})
	must(t, os.WriteFile(filepath.Join(dir, name+"-"+tag+".tar"), archive(map[string][]byte{
		"layer.tar":     layer,
		"manifest.json": fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": ["%s:%s"], "Layers": ["layer.tar"]}]`, name, tag),
		"config.json": fmt.Appendf(nil, `{"os": "linux", "architecture": %q, "config": {"Entrypoint": ["/%s"], "User": "65532:65532"},
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, name, sha256.Sum256(layer)),
	}), 0o600))
}

type pod struct {
	Metadata struct{ Name, UID, DeletionTimestamp string }
	Spec     struct{ NodeName string }
	Status   struct {
		PodIP             string
		Conditions        []struct{ Type, Status string }
		ContainerStatuses []struct{ ContainerID string }
	}
}

func (p pod) ready() bool {
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" {
			return c.Status == "True" && p.Metadata.DeletionTimestamp == ""
		}
	}
	return false
}

// pods returns the pods of the components, such as "broker,gateway", sorted by name.
func pods(t *testing.T, components string) []pod {
	t.Helper()
	var list struct{ Items []pod }
	must(t, json.Unmarshal([]byte(run(t, "kubectl get pods -o json -l", "app.kubernetes.io/component in ("+components+")")), &list))
	return list.Items
}

// containers returns the ids of the components' containers. A restart changes the id.
func containers(t *testing.T, components string) (ids []string) {
	t.Helper()
	for _, p := range pods(t, components) {
		ids = append(ids, p.Status.ContainerStatuses[0].ContainerID)
	}
	return ids
}

func secret(t *testing.T, name string) map[string][]byte {
	t.Helper()
	var s struct{ Data map[string][]byte }
	must(t, json.Unmarshal([]byte(run(t, "kubectl get secret -o json", name)), &s))
	return s.Data
}

// killBroker sends SIGKILL to a broker's process. Kubernetes itself would send SIGTERM first.
func killBroker(t *testing.T, name string) {
	t.Helper()
	paths, err := filepath.Glob("/proc/*/cmdline") // only the processes of this test
	must(t, err)
	for _, path := range paths {
		if args, _ := os.ReadFile(path); bytes.Contains(args, []byte("\x00--node-id="+name+"\x00")) {
			var pid int
			_, err := fmt.Sscanf(path, "/proc/%d/", &pid)
			must(t, err)
			must(t, syscall.Kill(pid, syscall.SIGKILL))
			return
		}
	}
	t.Fatalf("%s has no process", name)
}
