//go:build linux

package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestIsolatedBroker cuts off each broker in turn from the other brokers, but not from the gateway,
// which may get its metadata from that broker. The gateway must notice the isolation and serve
// clients that only put and get. Other calls would make the gateway ask another broker anyway.
func TestIsolatedBroker(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skip(err)
	}
	l, err := lab.New(t.Context(), lab.Config{Dir: t.TempDir(), Program: program, Brokers: 3, Gateways: 1, Seed: 1})
	must(t, err)
	defer l.Close()
	k := proctest.Client(l.Endpoint(0), l.HTTP(time.Minute))
	proctest.CreateStream(t, k, stream, shards)
	puts := startLoad(t, k, stream, history.New(), 0)
	for _, b := range l.Brokers {
		must(t, l.Healthy(t.Context()))
		t.Logf("%s is cut off", b.Name)
		for _, other := range l.Brokers {
			if other != b {
				l.Network.Both(b.Host, other.Host, network.Rule{Cut: true})
			}
		}
		puts.writable(t, b.Name)
		puts.writable(t, b.Name+" again")
		t.Log(puts.Phase())
		// Both sides must close their replication connections. An open connection would stay silent
		// after the repair for as long as the cut lasted.
		for _, other := range l.Brokers {
			if other != b {
				awaitNoStream(t, other.Log, b.Name)
				awaitNoStream(t, b.Log, other.Name)
			}
		}
		l.Network.Heal()
	}
}

// awaitNoStream waits while the log last reports open replication streams to the broker named to.
func awaitNoStream(t *testing.T, log, to string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		text, err := os.ReadFile(log)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "broker="+to+" ") && strings.Contains(line, "replication stream") {
				err = nil
				if strings.Contains(line, "are open") {
					err = errors.New(line)
				}
			}
		}
		return err
	})
}
