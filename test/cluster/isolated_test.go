//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/chaos/lab"
	"shardstream/test/chaos/network"
	"shardstream/test/proctest"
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
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client := l.HTTP(time.Minute)
	call := func(op, in string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, l.Endpoint(0), strings.NewReader(in))
		if err != nil {
			t.Error(err)
			return 0, ""
		}
		r.Header.Set("X-Amz-Target", "Kinesis_20131202."+op)
		r.Header.Set("Content-Type", "application/x-amz-json-1.1")
		resp, err := client.Do(r)
		if err != nil {
			return 0, err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body) // a part of the body is enough for a message
		return resp.StatusCode, string(body)
	}
	if code, body := call("CreateStream", `{"StreamName":"s","ShardCount":6}`); code != http.StatusOK {
		t.Fatal(code, body)
	}
	// The first digits of a hash key in each of the six shards.
	keys := []string{"28", "85", "141", "198", "255", "311"}
	each := func() {
		t.Helper()
		var all sync.WaitGroup
		for i, first := range keys {
			all.Go(func() {
				put := fmt.Sprintf(`{"StreamName":"s","PartitionKey":"k","Data":"eA==","ExplicitHashKey":"%s%s"}`, first, strings.Repeat("0", 36))
				begun := time.Now()
				for {
					code, body := call("PutRecord", put)
					if code == http.StatusOK {
						break
					}
					t.Logf("shard %d, after %v: %d %s", i, time.Since(begun), code, body)
					if time.Since(begun) > proctest.MaxWait {
						t.Errorf("shard %d accepts no records while a broker is cut off", i)
						return
					}
				}
				if took := time.Since(begun); took > time.Second {
					t.Logf("shard %d accepted a record after %v", i, took)
				}
			})
		}
		all.Wait()
	}
	proctest.Eventually(t, func() error {
		if _, body := call("DescribeStreamSummary", `{"StreamName":"s"}`); !strings.Contains(body, "ACTIVE") {
			return errors.New(body)
		}
		return nil
	})
	for _, b := range l.Brokers {
		if err := l.Healthy(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s is cut off", b.Name)
		for _, other := range l.Brokers {
			if other != b {
				l.Network.Both(b.Host, other.Host, network.Rule{Cut: true})
			}
		}
		each()
		each()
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
