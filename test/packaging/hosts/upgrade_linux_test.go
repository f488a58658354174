package hosts

import (
	"runtime"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestBundlesOfThePreviousRelease follows docs/operate/upgrades.md with a directory and bundles that the previous release made.
func TestBundlesOfThePreviousRelease(t *testing.T) {
	s := newBareSite(t, previousDeb)
	fourth := s.newMachine(t, currentDeb, 4)
	s.follow(t, clusterPage, "cluster init 10.0.0.1")
	s.follow(t, clusterPage, "ssh 10.0.0.1")
	s.useProfile(t)
	s.connectAsAdmin(t)
	proctest.CreateStream(t, s.client, stream, 6)
	s.addSettings(t, listing(t, upgradesPage, "hold-upgrade"))

	// The workstation still has the previous release, so the new packages get that release's bundles.
	s.step(t, "package upgrade", func(t *testing.T) {
		for _, m := range s.machines {
			m.upload(t, currentDeb, releasedName(t, currentDeb))
		}
		s.follow(t, upgradesPage, "sudo apt install", "amd64", runtime.GOARCH)
		for _, m := range s.machines {
			checkRelease(t, m, broker, currentDeb)
			checkRelease(t, m, gateway, currentDeb) // only its binary has changed
		}
	})
	s.step(t, "old bundle on a new machine", func(t *testing.T) {
		s.follow(t, clusterPage, "cluster init 10.0.0.4")
		s.machines = append(s.machines, fourth)
		s.operator.await(t, "shardstream cluster members | grep -E '^10.0.0.4 +live'")
	})
	s.step(t, "old directory", func(t *testing.T) {
		s.operator.run(t, `dpkg-deb --extract "$1" .`, currentDeb)
		s.follow(t, tlsPage, "certs renew")
		s.applyChange(t, 0)
		t.Log(s.operator.run(t, "shardstream cluster upgrade status; shardstream cluster upgrade finish --yes"))
		s.encrypt(t)
	})
	s.step(t, "file outside the bundle", func(t *testing.T) {
		const install = "ssh 10.0.0.1 sudo shardstream cluster install - < cluster/bundles/10.0.0.1.tar.gz"
		s.addSettings(t, "gateway: {schemas: /etc/shardstream/schemas}")
		s.operator.run(t, "shardstream cluster init")
		s.operator.fail(t, "Nothing has changed", install)
		s.machines[0].run(t, "mkdir -m 755 /etc/shardstream/schemas")
		s.operator.run(t, install+" --restart")
	})
}
