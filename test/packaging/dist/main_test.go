// Package dist tries the files of `make dist` as users do, outside the checkout. `make test-outside ONLY=dist` runs it.
package dist

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const secret = "the-secret-key-of-the-test"

var (
	dist = os.Getenv("SHARDSTREAM_DIST")
	// version and commit are those of the checkout.
	version, commit string
	// results has the rows of the table that ends the run.
	results = tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
)

func TestMain(m *testing.M) {
	if dist == "" {
		return
	}
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Fprintln(results, "\npackage\tresult\ttime")
	m.Run()
	results.Flush()
}

func prepare() error {
	if os.Getpid() != 1 {
		return fmt.Errorf("this test mounts file systems, and needs its own namespaces: run make test-outside ONLY=dist")
	}
	for _, tool := range []string{"bsdtar", "containerd", "runc", "rpm", "ip", "systemd-sysusers", "python3", "npm"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w\napt-get install --no-install-recommends libarchive-tools containerd runc rpm iproute2 systemd python3-venv npm", err)
		}
	}
	// With an empty /run, no installer finds the machine's systemd, and containerd has its own sockets.
	out, err := exec.Command("sh", "-ec", "ip link set lo up; mount -t tmpfs tmpfs /run; cat ../../../cmd/shardstream/VERSION; git rev-parse HEAD").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	_, err = fmt.Sscan(string(out), &version, &commit)
	return err
}

// row runs a subtest, and adds its result to the table.
func row(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		start := time.Now()
		t.Cleanup(func() {
			fmt.Fprintf(results, "%s\t%s\t%.1f s\n", name, map[bool]string{false: "ok", true: "FAILED"}[t.Failed()], time.Since(start).Seconds())
		})
		t.Chdir(t.TempDir())
		test(t)
	})
}

var must = testkit.Must

// file returns the path of a file in dist. The %s in the pattern stands for the version.
func file(t *testing.T, pattern string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dist, fmt.Sprintf(pattern, version)))
	if len(paths) != 1 {
		t.Fatalf("dist has %q for %s, want one file", paths, pattern)
	}
	return paths[0]
}

// launcher is the start of a command line, such as "chroot root shardstream".
type launcher []string

func (l launcher) command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // enough for a build with an empty cache
	t.Cleanup(cancel)
	line := slices.Concat(l, args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env = proctest.ClientEnv("test", secret, "MAKEFLAGS=", "GOFLAGS=-buildvcs=auto") // Go's default, which a machine may turn off
	return cmd
}

// run runs a command that must succeed, and returns its output.
func (l launcher) run(t *testing.T, args ...string) string {
	t.Helper()
	cmd := l.command(t, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	return launcher{}.run(t, args...)
}

func contains(t *testing.T, what, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s lacks %q:\n%.2000s", what, part, text)
		}
	}
}

// tryProgram checks an installed program's version, and puts and reads a record with it.
func tryProgram(t *testing.T, program launcher) {
	t.Helper()
	contains(t, "--version", program.run(t, "--version"), "shardstream "+version+" (commit "+commit[:12])
	node := proctest.Start(t, "dev", "dev.log", program.command(t, "dev", "--ephemeral", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:7070"))
	putAndRead(t, program, node.Banner(t, "endpoint"))
	contains(t, "cluster status", program.run(t, "cluster", "status", "--broker", "127.0.0.1:7070"), version+"-"+commit[:7])
	node.Stop(t, syscall.SIGTERM)
}

func putAndRead(t *testing.T, client launcher, endpoint string) {
	t.Helper()
	const record = "a record of the installed program\n"
	put := client.command(t, "put", "orders", "--create", "1", "--endpoint", endpoint)
	put.Stdin = strings.NewReader(record)
	if out, err := put.CombinedOutput(); err != nil {
		t.Fatalf("put: %v\n%s", err, out)
	}
	contains(t, "tail", client.run(t, "tail", "orders", "--from", "trim-horizon", "--no-follow", "--endpoint", endpoint), record)
}
