package e2e

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/proctest"
)

// inOwnNetwork reports whether the test has its own network namespace. If not, it first runs the test again in one.
func inOwnNetwork(t *testing.T) bool {
	const variable = "E2E_OWN_NETWORK"
	if os.Getenv(variable) == t.Name() {
		socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
		must(t, err)
		defer unix.Close(socket)
		loopback, err := unix.NewIfreq("lo")
		must(t, err)
		loopback.SetUint16(unix.IFF_UP)
		must(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback))
		return true
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m", "-test.v")
	cmd.Env = clientEnv(variable+"="+t.Name(), "SHARDSTREAM_PROGRAM="+program)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil {
		t.Skipf("SKIPPED: needs user and network namespaces: %v", err)
	}
	t.Logf("%s", out)
	must(t, err)
	return false
}

// startDefaultCluster starts a node behind the default addresses, and returns a counter of the connections to them.
func startDefaultCluster(t *testing.T) *atomic.Int64 {
	n := start(t, "--ephemeral", "--stream", "orders:1")
	connections := new(atomic.Int64)
	for address, backend := range map[string]string{"127.0.0.1:4567": strings.TrimPrefix(n.endpoint, "http://"), "127.0.0.1:7070": n.operator} {
		l, err := net.Listen("tcp", address)
		must(t, err)
		t.Cleanup(func() { l.Close() })
		go func() {
			for {
				client, err := l.Accept()
				if err != nil {
					return
				}
				connections.Add(1)
				go forwardConnection(client, backend)
			}
		}()
	}
	succeeds(t, "stream", "mode", "orders")
	succeeds(t, "cluster", "members", "--broker", "127.0.0.1:7070")
	if connections.Swap(0) < 2 {
		t.Fatal("the connections to the default addresses are not counted")
	}
	return connections
}

func forwardConnection(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	go func() { _, _ = io.Copy(client, server) }()
	_, _ = io.Copy(server, client)
}

// paste runs a line in a shell, checks its exit status and that its output matches a pattern, and returns the output.
func paste(t *testing.T, line string, status int, pattern string) string {
	t.Helper()
	dir := t.TempDir()
	must(t, os.Symlink(program, filepath.Join(dir, "shardstream")))
	out, stderr, got := proctest.Command("sh", nil, "-c", `PATH="$1:$PATH"; `+line, "sh", dir)
	if got != status || !regexp.MustCompile(pattern).MatchString(out+stderr) {
		t.Fatalf("%s: got status %d, want %d and %q in:\n%s%s", line, got, status, pattern, out, stderr)
	}
	return out + stderr
}

// useAWSFile writes the file that one of AWS's environment variables names.
func useAWSFile(t *testing.T, variable, content string) {
	path := filepath.Join(t.TempDir(), "aws")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	t.Setenv(variable, path)
}

func stagingProfile(n *node) string {
	return "[profile staging]\nregion = us-east-1\nservices = staging\n\n[services staging]\nkinesis =\n  endpoint_url = " + n.endpoint +
		"\nshardstream =\n  broker = " + n.operator + "\n"
}
