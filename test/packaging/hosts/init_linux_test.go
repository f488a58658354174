package hosts

import (
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestInit follows docs/deploy/cluster.md#install-on-machines-with-systemd.
func TestInit(t *testing.T) {
	s := newBareSite(t, currentDeb)
	m, fourth := s.machines[1], s.newMachine(t, currentDeb, 4)
	setup := listing(t, clusterPage, "cluster init 10.0.0.1") + listing(t, clusterPage, "ssh 10.0.0.1")
	check := listing(t, clusterPage, "export AWS_CONFIG_FILE")
	expectCommands(t, setup+check, 10)
	s.operator.run(t, "umask 077\n"+setup)
	s.useProfile(t)
	t.Log(s.operator.run(t, "unset AWS_CONFIG_FILE SHARDSTREAM_PROFILE\n"+check))
	s.connectAsAdmin(t)
	proctest.CreateStream(t, s.client, stream, 6)
	update := listing(t, clusterPage, "for host in")
	const install = "ssh $1 sudo shardstream cluster install - <$2"

	s.step(t, "the manual's checks", func(t *testing.T) {
		t.Log(s.operator.run(t, listing(t, clusterPage, "bench put")))
		s.operator.run(t, "aws kinesis list-streams --profile cluster | grep greetings")
		for _, m := range s.machines {
			s.operator.fail(t, "MissingAuthenticationToken",
				"aws kinesis list-streams --profile cluster --no-sign-request --endpoint-url https://$1:4567", m.address)
		}
		s.machines[0].await(t, "journalctl -u shardstream-gateway | grep CreateStream") // the audit log
		checkSandbox(t, m, broker, "shardstream", "/etc/shardstream/keys/keys.yaml")
		checkSandbox(t, m, gateway, "shardstream-gateway", "/etc/shardstream/broker/tls.key")
	})
	s.step(t, "renewal and revocation", func(t *testing.T) {
		const putAsShop = `grep ^export shop >shop.env; . ./shop.env; aws kinesis put-record --stream-name orders --partition-key k --data eA== \
			--explicit-hash-key wrong --region us-east-1 --ca-bundle cluster/certs/ca.crt --endpoint-url https://10.0.0.2:4567 2>&1 | grep $1`
		pid := m.property(t, broker, "MainPID")
		s.operator.run(t, "cp cluster/keys.yaml keys.before; exec >shop\n"+listing(t, accessPage, "create-key shop"))
		s.follow(t, tlsPage, "certs renew")
		t.Log(s.operator.run(t, update))
		m.awaitLog(t, broker, "a changed file is now in use")
		s.operator.await(t, putAsShop, "ValidationException") // the request is authenticated, and stores nothing
		s.operator.run(t, "cp cluster/bundles/10.0.0.2.tar.gz old; cp keys.before cluster/keys.yaml\n"+update)
		s.operator.fail(t, "older than the installed", install, m.name, "old")
		s.operator.await(t, putAsShop, "UnrecognizedClient")
		m.expect(t, broker, "MainPID", pid)
	})
	s.step(t, "wrong bundles", func(t *testing.T) {
		s.operator.run(t, "shardstream cluster init --dir other 10.0.0.1 10.0.0.2 10.0.0.3")
		s.operator.fail(t, "another cluster", install, m.name, "other/bundles/10.0.0.2.tar.gz")
		s.operator.fail(t, "does not have the address 10.0.0.1", install, fourth.name, "cluster/bundles/10.0.0.1.tar.gz")
	})
	s.step(t, "fourth machine", func(t *testing.T) {
		add, rebalance := listing(t, clusterPage, "cluster init 10.0.0.4"), listing(t, clusterPage, "cluster rebalance")
		expectCommands(t, add+rebalance, 3)
		s.operator.run(t, add)
		s.machines = append(s.machines, fourth)
		s.operator.await(t, "shardstream cluster members | grep -E '^10.0.0.4 +live'")
		t.Log(s.operator.run(t, rebalance))
	})
	s.step(t, "package upgrade and reboot", func(t *testing.T) {
		m.run(t, "sha256sum /etc/shardstream/*.yaml >sums; dpkg --install shardstream.deb; sha256sum --check sums")
		reboot(t, m, broker)
	})

	// The directory is lost.
	s.operator.run(t, `rm -r cluster; shardstream cluster init 10.0.0.{1..4}
		ssh node-1 sudo cat /etc/shardstream/keys/keys.yaml >cluster/keys.yaml; shardstream cluster init
		for host in 10.0.0.{1..4}; do ssh $host sudo systemctl stop $1 $2 & done; wait`, gateway, broker)
	for _, m := range s.machines {
		s.operator.run(t, install+" --take-over", m.name, "cluster/bundles/"+m.address+".tar.gz")
	}
	s.awaitHealthy(t)
	s.connectAsAdmin(t)
	s.step(t, "new directory", func(*testing.T) {})
}

// TestInitWithIPv6AndNames runs the commands that `cluster init` prints.
func TestInitWithIPv6AndNames(t *testing.T) {
	s := newBareSite(t, currentDeb)
	for _, m := range s.machines {
		m.run(t, "echo fd00::3 node-3 >>/etc/hosts")
	}
	s.operator.run(t, "echo fd00::3 node-3 >hosts; mount --bind hosts /etc/hosts") // in the test's mount namespace
	t.Cleanup(func() { shell{}.run(t, "umount /etc/hosts") })
	s.operator.run(t, "shardstream cluster init fd00::1=a '[FD00::2]=b' Node-3=c | grep '^  ssh' >install.sh")

	// A server that can't start fails the installation, and a second run completes it.
	m := s.machines[0]
	m.run(t, "mkdir /var/lib/shardstream; touch /var/lib/shardstream/broker")
	s.operator.fail(t, "a file is in the way", ". ./install.sh")
	m.run(t, "rm /var/lib/shardstream/broker; systemctl stop $1", broker)
	s.operator.run(t, ". ./install.sh")

	s.useProfile(t)
	t.Log(s.operator.run(t, listing(t, clusterPage, "export AWS_CONFIG_FILE")))
	s.operator.run(t, "echo hello | shardstream put greetings --endpoint https://node-3:4567")
}

// useProfile selects the generated profile for the operator's commands, and waits for the cluster.
func (s *systemdSite) useProfile(t *testing.T) {
	s.operator = append(s.operator, "AWS_CONFIG_FILE=cluster/aws-config", "SHARDSTREAM_PROFILE=cluster")
	s.awaitHealthy(t)
}

func (s *systemdSite) connectAsAdmin(t *testing.T) {
	s.connect(t, "cluster/certs/ca.crt", s.operator.run(t, "sed -n 's/^aws_secret_access_key = //p' cluster/aws-config"))
}

func expectCommands(t *testing.T, script string, most int) {
	t.Helper()
	if n := strings.Count(script, "\n"); n > most {
		t.Errorf("the manual needs %d commands, want at most %d:\n%s", n, most, script)
	}
}

// fail runs a script that must fail with a message.
func (s shell) fail(t *testing.T, want, script string, args ...string) {
	t.Helper()
	if out, err := s.try(script, args...); err == nil || !strings.Contains(out, want) {
		t.Fatalf("%s %q: want a failure with %q, got: %s", script, args, want, out)
	}
}
