// Package hosts follows the manual on Debian machines that boot systemd, with the real deb and its units.
//
// `make test-outside ONLY=hosts` runs it. RUN selects tests, and DEBIAN=trixie another release of Debian. It needs root, micromamba,
// the git history, and these Debian packages:
//
//	apt-get install --no-install-recommends debootstrap systemd-container iproute2 python3-venv
//
// The machines are containers of systemd-nspawn, on a bridge in the test's own network namespace. They share this machine's kernel, so
// a reboot loses no cached write: test/faults/chaos covers that. The test's process is the operator's own machine.
package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

var (
	debian      = os.Getenv("SHARDSTREAM_DEBIAN") // a tar file of the system
	currentDeb  = os.Getenv("SHARDSTREAM_DEB")
	previousDeb = os.Getenv("SHARDSTREAM_PREVIOUS_DEB")

	must = testkit.Must
)

const bridge = "hosts"

// prepare sets up the test's namespaces. With an empty /run, systemd-nspawn does not find this machine's systemd.
var prepare = sync.OnceValue(func() error {
	if os.Getpid() != 1 {
		return fmt.Errorf("this test mounts file systems, and needs its own namespaces: run make test-outside ONLY=hosts")
	}
	for _, tool := range []string{"systemd-nspawn", "ip", "nsenter", "dpkg-deb", proctest.Repository(".cache/venv/bin/aws")} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w\napt-get install --no-install-recommends systemd-container iproute2 python3-venv", err)
		}
	}
	_, err := shell{}.try(`mount -t tmpfs tmpfs /run; mount -t sysfs sysfs /sys; mount -t cgroup2 cgroup2 /sys/fs/cgroup
		ip link set lo up; ip link add $1 address 02:00:00:00:00:01 up type bridge; ip address add 10.0.0.100/24 dev $1
		ip address add fd00::100/64 dev $1 nodad`, bridge)
	return err
})

// shell runs scripts in some place. It is the start of a command line, such as "nsenter ...".
type shell []string

// try runs a script until a command fails, and returns its output.
func (s shell) try(script string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), proctest.MaxWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, "env", s...)
	cmd.Args = append(append(cmd.Args, "bash", "-ec", script, "bash"), args...)
	cmd.Env, cmd.WaitDelay = []string{"PATH=" + systemPath}, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %q: %w\n%s", script, args, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

const systemPath = "/usr/sbin:/usr/bin:/sbin:/bin"

// run runs a script that must succeed.
func (s shell) run(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := s.try(script, args...)
	must(t, err)
	return out
}

// await repeats a script until it succeeds.
func (s shell) await(t *testing.T, script string, args ...string) (out string) {
	t.Helper()
	proctest.Eventually(t, func() (err error) {
		out, err = s.try(script, args...)
		return err
	})
	return out
}
