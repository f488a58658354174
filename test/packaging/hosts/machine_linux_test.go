package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// machine is a Debian system in a container. Its shell runs scripts as root in /root.
type machine struct {
	shell
	name, address string
	address6      string
	root, cgroup  string // directories, as the test sees them
	nspawn        *proctest.Process
}

// newMachine boots node-N with the addresses 10.0.0.N and fd00::N. The script dir/node-N.enter runs a command in it.
func newMachine(t *testing.T, dir string, n int) *machine {
	m := &machine{name: fmt.Sprint("node-", n), address: fmt.Sprint("10.0.0.", n), address6: fmt.Sprint("fd00::", n)}
	m.root = filepath.Join(dir, m.name)
	shell{}.run(t, `mkdir "$1"; cd "$1"; tar -x --numeric-owner -f "$2"
		echo $3 >etc/hostname; : >etc/machine-id; : >etc/resolv.conf; rm -f var/lib/dbus/machine-id
		printf '[Match]\nName=host0\n[Network]\nAddress=%s/24\nAddress=%s/64\nLinkLocalAddressing=no\n' $4 $5 >etc/systemd/network/10-host0.network
		systemctl --root . enable systemd-networkd
		systemctl --root . mask console-getty.service timers.target`, m.root, debian, m.name, m.address, m.address6)

	var err error
	m.cgroup, err = os.MkdirTemp("/sys/fs/cgroup", "shardstream-"+m.name+"-")
	must(t, err)
	m.shell = shell{m.root + ".enter"}
	enter := fmt.Sprintf("#!/bin/sh\nread init <%s/payload/init.scope/cgroup.procs && ", m.cgroup) +
		`exec nsenter --all --target $init env -i -C /root PATH=` + systemPath + ` "$@"`
	must(t, os.WriteFile(m.shell[0], []byte(enter), 0o755))
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := m.try("journalctl --no-pager --lines 60 --unit 'shardstream-*'")
			t.Logf("%s:\n%s", m.name, journal)
		}
		m.kill(t)
		must(t, os.Remove(m.cgroup))
	})
	m.boot(t)
	return m
}

// boot starts the machine, and waits until systemd has started all enabled units.
func (m *machine) boot(t *testing.T) {
	t.Helper()
	cgroup, err := os.Open(m.cgroup)
	must(t, err)
	defer cgroup.Close()
	cmd := exec.Command("systemd-nspawn", "--boot", "--directory", m.root, "--machine", m.name, "--network-bridge", bridge,
		"--register=no", "--keep-unit", "--settings=no", "--link-journal=no", "--resolv-conf=off", "--console=read-only")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	m.nspawn, err = proctest.Launch(m.name, m.root+".log", cmd)
	must(t, err)
	proctest.Eventually(t, func() error {
		must(t, m.nspawn.Err())
		_, err := m.try("systemctl is-system-running --wait | grep -E 'running|degraded'")
		return err
	})
}

// kill ends all of the machine's processes at once, and removes what would hinder the next boot.
func (m *machine) kill(t *testing.T) {
	t.Helper()
	must(t, os.WriteFile(m.cgroup+"/cgroup.kill", []byte("1"), 0))
	m.nspawn.End()
	shell{}.await(t, `find $1 -mindepth 1 -type d -delete; ip link delete vb-$2 || ! ip link show vb-$2`, m.cgroup, m.name)
}

// erase kills the machine, and deletes its disks.
func (m *machine) erase(t *testing.T) {
	t.Helper()
	m.kill(t)
	must(t, os.RemoveAll(m.root))
}

// reboot shuts the machine down in order, and boots it. With --keep-unit, systemd-nspawn leaves the boot to its caller.
func (m *machine) reboot(t *testing.T) {
	t.Helper()
	const wantsReboot = 133
	out, _ := m.try("systemctl reboot") // the shutdown may kill this command
	if status := m.nspawn.Wait(t); status != wantsReboot {
		t.Fatalf("%s ended with status %d: %s\n%s", m.name, status, out, m.nspawn.LastLines(20))
	}
	m.kill(t)
	m.boot(t)
}

// upload copies a file or a folder to a path below /root.
func (m *machine) upload(t *testing.T, from, to string) {
	t.Helper()
	shell{}.run(t, `mkdir -p "${2%/*}"; cp -RT "$1" "$2"`, from, filepath.Join(m.root, "root", to))
}

// property returns a property of a unit, such as MainPID.
func (m *machine) property(t *testing.T, unit, name string) string {
	t.Helper()
	return m.run(t, "systemctl show --value --property $2 $1", unit, name)
}

// expect checks a property of a unit.
func (m *machine) expect(t *testing.T, unit, name, want string) {
	t.Helper()
	if got := m.property(t, unit, name); got != want {
		t.Fatalf("%s: %s has %s=%s, want %s", m.name, unit, name, got, want)
	}
}

// awaitServing waits until the unit's current process has printed that it is ready.
func (m *machine) awaitServing(t *testing.T, unit string) {
	t.Helper()
	m.awaitLog(t, unit, "^ready$")
}

// awaitLog waits until the unit's current process has printed a line that matches a pattern of grep.
func (m *machine) awaitLog(t *testing.T, unit, pattern string) {
	t.Helper()
	m.await(t, `journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID $1) | grep "$2"`, unit, pattern)
}
