package hosts

import (
	"runtime"
	"strings"
	"testing"
	"time"
)

// TestCluster follows docs/reference/servers.md#configure-machines-manually, and gives it the troubles of real machines.
func TestCluster(t *testing.T) {
	s := newSite(t, currentDeb)
	s.start(t, startCommands(t), "7070")
	m := s.machines[1]
	s.step(t, "the manual's checks", func(t *testing.T) {
		t.Log(s.operator.run(t, "unset SHARDSTREAM_CERTS SHARDSTREAM_BROKER\n"+
			listing(t, serversPage, "cluster status --certs")))
		s.machines[0].await(t, "journalctl -u shardstream-gateway | grep CreateStream") // the audit log
	})
	s.step(t, "sandbox", func(t *testing.T) {
		checkSandbox(t, m, broker, "shardstream", "/etc/shardstream/keys/keys.yaml")
		checkSandbox(t, m, gateway, "shardstream-gateway", "/etc/shardstream/broker/tls.key")
	})
	s.step(t, "crashes", func(t *testing.T) {
		// After SIGABRT, Go ends the process as it does after a panic.
		for i, signal := range []string{"ABRT", "KILL", "SEGV", "TERM", "HUP"} {
			s.crash(t, s.machines[i%3], broker, signal)
		}
		s.crash(t, m, gateway, "ABRT")
	})
	s.step(t, "wrong settings", func(t *testing.T) {
		tryWrongSetting(t, m, broker, "broker.yaml", "colour: blue")
		tryWrongSetting(t, m, broker, "broker.yaml", "advertise: 10.0.0.2:7070")
		tryWrongSetting(t, m, gateway, "gateway.yaml", "request-timeout: soon")
	})
	s.step(t, "missing files", func(t *testing.T) {
		tryMissingFile(t, m, broker, "broker")
		tryMissingFile(t, m, gateway, "gateway")
		tryMissingFile(t, m, gateway, "keys")
	})
	s.step(t, "audit log in a file", func(t *testing.T) {
		m.run(t, `mkdir /var/log/shardstream
			sed -i 's|audit-log: .*|audit-log: /var/log/shardstream/audit.log|' /etc/shardstream/gateway.yaml
			systemctl restart $1 || true`, gateway)
		m.await(t, "journalctl --unit $1 | grep 'read-only file system'", gateway)
		m.run(t, listing(t, serversPage, "ReadWritePaths"))
		m.await(t, "test -f /var/log/shardstream/audit.log")
	})
	s.step(t, "renewal", func(t *testing.T) {
		s.operator.run(t, "shardstream certs renew")
		s.uploadSecrets(t)
		m.run(t, startCommands(t))
		m.awaitLog(t, broker, "a changed file is now in use")
		m.awaitLog(t, gateway, "a changed file is now in use")
	})
	s.step(t, "maintenance", func(t *testing.T) {
		s.follow(t, operationsPage, "maintenance enter", "10.0.0.", "node-", " --profile cluster", "")
	})
	s.step(t, "reboot", func(t *testing.T) { reboot(t, m, broker) })
	s.step(t, "all machines die", func(t *testing.T) {
		for _, m := range s.machines {
			m.kill(t)
		}
		for _, m := range s.machines {
			m.boot(t)
		}
	})
	s.step(t, "removal", func(t *testing.T) { reinstall(t, m, broker) })
}

// TestSeveralDisks follows docs/reference/servers.md#use-several-disks-in-one-machine. The disks are bind mounts in /etc/fstab.
func TestSeveralDisks(t *testing.T) {
	const first, second = broker + "@1", broker + "@2"
	s := newSite(t, currentDeb)
	for _, m := range s.machines {
		m.run(t, `for disk in disk1 disk2; do
				mkdir -p /srv/$disk/lost+found /var/lib/shardstream/$disk
				echo "/srv/$disk /var/lib/shardstream/$disk none bind,nofail" >>/etc/fstab
			done
			systemctl daemon-reload; mount --all; cd /etc/shardstream
			others=$(grep -vE '^broker:|join:|bootstrap-expect:' broker.yaml); echo "$1$others" >broker.yaml
			sed -i -E 's/([0-9.]+):7070/\1:7170, \1:7270/g' gateway.yaml`, listing(t, serversPage, "bootstrap-expect: 6"))
	}
	s.start(t, strings.ReplaceAll(startCommands(t), broker, first+" "+second), "7170")
	m := s.machines[1]
	s.step(t, "names and sandbox", func(t *testing.T) {
		t.Log(s.operator.await(t, `shardstream cluster members | tee members; test $(grep -cE '(node-.)-disk[12] .*\1 ' members) = 6`))
		checkSandbox(t, m, first, "shardstream", "/etc/shardstream/keys/keys.yaml")
	})
	s.step(t, "crash", func(t *testing.T) { s.crash(t, m, first, "ABRT") })
	s.step(t, "wrong setting", func(t *testing.T) { tryWrongSetting(t, m, first, "broker.yaml", "colour: blue") })
	s.step(t, "reboot", func(t *testing.T) { reboot(t, m, first, second) })
	s.step(t, "boot without a disk", func(t *testing.T) {
		m.run(t, "sed -i.whole /disk2/d /etc/fstab")
		reboot(t, m, first)
		m.expect(t, second, "ActiveState", "inactive")
		m.run(t, "test ! -e /var/lib/shardstream/disk2/broker")
		m.run(t, "mv /etc/fstab.whole /etc/fstab; systemctl daemon-reload; systemctl start $1", second)
		m.awaitServing(t, second)
	})
	s.step(t, "removal", func(t *testing.T) { reinstall(t, m, first, second) })
}

// TestUpdate upgrades manually configured machines from the deb of the previous release.
func TestUpdate(t *testing.T) {
	s := newSite(t, previousDeb)
	s.start(t, startCommands(t), "7070")
	commands := strings.ReplaceAll(listing(t, serversPage, "sudo apt install"), "amd64", runtime.GOARCH)
	file := releasedName(t, currentDeb)
	install := func(t *testing.T, m *machine, deb, commands string) {
		m.upload(t, deb, file)
		before := m.property(t, gateway, "MainPID")
		s.operator.run(t, strings.ReplaceAll(commands, "node-1", m.name))
		m.expect(t, gateway, "MainPID", before) // a package restarts nothing
		m.expect(t, broker, "NeedDaemonReload", "no")
		m.run(t, "grep rack-$1 /etc/shardstream/broker.yaml", m.name)
		checkRelease(t, m, broker, deb)
	}
	s.step(t, "one broker and back", func(t *testing.T) {
		install(t, s.machines[0], currentDeb, commands)
		install(t, s.machines[0], previousDeb, strings.ReplaceAll(commands, "apt install", "apt install --yes --allow-downgrades"))
	})
	s.step(t, "brokers", func(t *testing.T) {
		for _, m := range s.machines {
			install(t, m, currentDeb, commands)
		}
	})
	s.step(t, "gateways", func(t *testing.T) {
		for _, m := range s.machines {
			m.run(t, "systemctl restart $1", gateway)
			checkRelease(t, m, gateway, currentDeb)
		}
	})
	s.step(t, "crash", func(t *testing.T) { s.crash(t, s.machines[1], broker, "ABRT") })
	s.step(t, "reboot", func(t *testing.T) { reboot(t, s.machines[1], broker) })
}

// releasedName returns the file name that a deb has in a release.
func releasedName(t *testing.T, deb string) string {
	return shell{}.run(t, `dpkg-deb --show --showformat 'shardstream_${Version}_linux_${Architecture}.deb' "$1"`, deb)
}

// checkRelease checks that a unit's process runs the program of a deb.
func checkRelease(t *testing.T, m *machine, unit, deb string) {
	t.Helper()
	want := shell{}.run(t, `dpkg-deb --field "$1" Version`, deb)
	if got := m.run(t, "/proc/$1/exe version", m.property(t, unit, "MainPID")); !strings.Contains(got, "shardstream "+want) {
		t.Fatalf("%s: %s runs %s, want %s", m.name, unit, got, want)
	}
}

// checkSandbox checks that a unit's limits apply. In a container, systemd silently skips those that it can't set up.
func checkSandbox(t *testing.T, m *machine, unit, user, othersSecret string) {
	t.Helper()
	m.run(t, `set -x; cd /proc/$1
		test $(stat -c %U .) = $2
		grep -P '^NoNewPrivs:\t1' status
		grep -P '^CapBnd:\t0+$' status
		test $(sed -n 's/^Seccomp_filters://p' status) -gt $(sed -n 's/^Seccomp_filters://p' /proc/1/status)
		test ! -w root/etc/shardstream
		test -s $3; runuser -u $2 -- test ! -r $3`, m.property(t, unit, "MainPID"), user, othersSecret)
}

// crash ends a server with a signal. Within the manual's 30 s, a new process must serve, and the cluster must be healthy.
func (s *systemdSite) crash(t *testing.T, m *machine, unit, signal string) {
	t.Helper()
	pid, began := m.property(t, unit, "MainPID"), time.Now()
	m.run(t, "systemctl kill --signal $2 $1", unit, signal)
	m.await(t, `systemctl show --value --property MainPID $1 | grep -vxE "0|$2"`, unit, pid)
	m.awaitServing(t, unit)
	s.awaitHealthy(t)
	s.history.AwaitMore(t, 20)
	took := time.Since(began)
	t.Logf("%s: %s serves %.1f s after SIG%s", m.name, unit, took.Seconds(), signal)
	if took > 30*time.Second {
		t.Error("want at most 30 s")
	}
}

// tryWrongSetting checks that a server stays down with a wrong line in its settings, says why, and starts after the correction.
func tryWrongSetting(t *testing.T, m *machine, unit, file, line string) {
	t.Helper()
	m.run(t, `systemctl stop $1; echo "  $3" >>/etc/shardstream/$2; systemctl start $1 || true`, unit, file, line)
	key, _, _ := strings.Cut(line, ":")
	expectDown(t, m, unit, key)
	m.run(t, `sed -i '$d' /etc/shardstream/$2; systemctl start $1`, unit, file)
	m.awaitServing(t, unit)
}

// tryMissingFile checks that a server stays down without a file that its settings name, and starts when the file is back.
func tryMissingFile(t *testing.T, m *machine, unit, file string) {
	t.Helper()
	m.run(t, "systemctl stop $1; mv /etc/shardstream/$2 missing; systemctl start $1 || true", unit, file)
	expectDown(t, m, unit, "/etc/shardstream/"+file)
	m.run(t, "mv missing /etc/shardstream/$2; systemctl start $1", unit, file)
	m.awaitServing(t, unit)
}

// expectDown checks that a unit fails without a restart, and that its status shows the cause.
func expectDown(t *testing.T, m *machine, unit, cause string) {
	t.Helper()
	m.await(t, "systemctl is-failed $1 || test $(systemctl show --value --property NRestarts $1) -gt 0", unit)
	m.expect(t, unit, "NRestarts", "0")
	m.expect(t, unit, "ActiveState", "failed")
	t.Log(m.await(t, "systemctl status --full $1 | grep -F -- $2", unit, cause))
}

// reboot checks that the brokers and the gateway of a machine stop in order, and serve after their first start.
func reboot(t *testing.T, m *machine, brokers ...string) {
	t.Helper()
	m.reboot(t)
	for _, unit := range append(brokers, gateway) {
		last := m.run(t, "journalctl --boot -1 --lines 5 --output cat --unit $1", unit)
		if !strings.Contains(last, "Deactivated successfully") {
			t.Errorf("%s did not stop in order:\n%s", unit, last)
		}
		m.awaitServing(t, unit)
		m.expect(t, unit, "NRestarts", "0")
	}
}

// reinstall checks that the package's removal stops and disables the servers, and keeps their data and settings.
func reinstall(t *testing.T, m *machine, brokers ...string) {
	t.Helper()
	m.run(t, "apt remove --yes shardstream; find /var/lib/shardstream -name raft | grep .")
	if left := m.run(t, "find /etc/systemd -type l -name 'shardstream*'"); left != "" {
		t.Errorf("the removal has left %s", left)
	}
	m.run(t, "apt install ./shardstream.deb")
	for _, unit := range append(brokers, gateway) {
		m.expect(t, unit, "ActiveState", "inactive")
		m.run(t, "systemctl enable --now $1", unit)
		m.awaitServing(t, unit)
	}
}
