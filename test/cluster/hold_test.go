package cluster

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/metadata"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// awaitUpgrade waits until `cluster upgrade status` shows a text.
func (c *cluster) awaitUpgrade(t *testing.T, want string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if out, errs, _ := proctest.Command(program, nil, "cluster", "upgrade", "status", "--broker", c.Addresses()); !strings.Contains(out, want) {
			return fmt.Errorf("want %q in: %s%s", want, out, errs)
		}
		return nil
	})
}

var holdEnv = []string{"SHARDSTREAM_HOLD_UPGRADE=true"}

// TestPreviousReleaseAfterAHold upgrades all brokers and gateways with a hold, rolls them back, upgrades them
// again, and finishes the upgrade. Writers put without retries all the time, and may get no error.
func TestPreviousReleaseAfterAHold(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	c.Env = append(os.Environ(), holdEnv...)
	l := c.createWithLoad(t, shards, writers)
	brokers := func(binary string, nodes ...*broker) {
		for _, n := range nodes {
			restart(t, n, binary)
			awaitHealthyCluster(t, n)
			l.History.AwaitMore(t, 100)
		}
	}
	// gateway replaces the gateway as a load balancer would: the next writers begin before the previous ones end.
	gateway := func(name, binary string) {
		old, oldLoad := c.gateway, l
		c.gateway, c.endpoint = c.startGateway(t, name, binary, patientGateway...)
		c.gateway.AwaitReady(t)
		l.Load = l.History.StartLoad(t, c.client(), stream, name, writers)
		oldLoad.Stop()
		oldLoad.NoErrors(t)
		old.Stop(t, syscall.SIGTERM)
		c.Forget(old)
		l.History.AwaitMore(t, 200)
	}

	brokers(program, c.Brokers[:2]...)
	c.refused(t, "broker node-3 runs an older release", "upgrade", "finish")
	brokers(program, c.Brokers[2])
	gateway("held", program)
	c.awaitUpgrade(t, fmt.Sprint("update: held at metadata level ", metadata.MinLevel))
	c.awaitUpgrade(t, "rollback: possible to release 2.0.0")

	gateway("back", before)
	brokers(before, c.Brokers...)

	brokers(program, c.Brokers...)
	gateway("again", program)
	c.repeat(t, "upgrade", "finish", "--yes")
	c.awaitUpgrade(t, "update: none")

	n := c.Brokers[0]
	restart(t, n, before)
	n.Wait(t) // a rollback is impossible now
	n.Program = program
	n.Start(t)
	awaitHealthyCluster(t, n)
	c.awaitUpgrade(t, "update: none")
	l.NoErrors(t)
	c.verify(t, l)
}

func TestPreviousReleaseKeepsItsLastHolder(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	c.Brokers[0].Env = holdEnv
	for _, n := range c.Brokers {
		restart(t, n, program)
		awaitHealthyCluster(t, n)
	}
	c.awaitUpgrade(t, fmt.Sprint("update: held at metadata level ", metadata.MinLevel))
	c.refused(t, "only broker node-1 holds", "remove", "node-1", "--yes")
	if _, errs, code := proctest.Command(before, nil, "cluster", "remove", "node-1", "--yes", "--broker", c.Addresses()); code != 1 || !strings.Contains(errs, "only broker node-1 holds") {
		t.Errorf("the previous release's command has status %d: %s", code, errs)
	}
}

// A single broker has no peer that could tell it about a gateway, so it must wait for the gateway to connect again.
func TestPreviousReleaseIsNamedInGatewaysAndBackups(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := startClusterFrom(t, before, 1, nil, patientGateway...)
	c.createStream(t, stream, 1)
	location := t.TempDir()
	if _, stderr, status := proctest.Command(before, nil, "backup", location, "--broker", c.Addresses()); status != 0 {
		t.Fatal(stderr)
	}
	const gateway = "(release 2.0.0): it would stop serving"
	restart(t, c.Brokers[0], program)
	c.Brokers[0].AwaitReady(t)
	backup := location + " (release 2.0.0)"
	for _, want := range []string{"it finishes when the older gateways", gateway, backup} {
		c.awaitUpgrade(t, want)
	}
	c.awaitFinding(t, "the upgrade waits for these gateways", "upgrade them")
	awaitHealthyCluster(t, c.Brokers[0])

	c.refused(t, gateway, "upgrade", "finish", "--yes")
	l := startLoad(t, c.client(), stream, history.New(), 1)
	l.History.AwaitMore(t, 10)
	l.Stop()

	c.gateway.Kill(t)
	c.awaitUpgrade(t, "none in progress")
	c.gateway.Start(t)
	proctest.Eventually(t, func() error {
		if log := c.gateway.Output(); !strings.Contains(log, "too old for the brokers") {
			return fmt.Errorf("the old gateway has not been refused:\n%s", log)
		}
		return nil
	})
	restart(t, c.gateway, program)
	c.gateway.AwaitReady(t)
	c.verify(t, l)
}

// A gateway that has missed the finish keeps its heartbeat, although it can't read.
func TestPreviousReleaseLosesItsMappingsAfterTheFinish(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	var calls atomic.Int64
	function := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	t.Cleanup(function.Close)
	flags := append([]string{"--function", "f=" + function.URL}, patientGateway...)
	c := startClusterFrom(t, before, 1, nil, flags...)
	c.createStream(t, stream, 1)
	createMapping(t, c.endpoint, stream, `"FunctionName":"f"`)
	expectDelivery := func(endpoint string) {
		t.Helper()
		earlier := calls.Load()
		_, err := clientOf(endpoint, retry.NewStandard()).PutRecord(t.Context(),
			&kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), Data: []byte("x")})
		must(t, err)
		proctest.Eventually(t, func() error {
			if calls.Load() == earlier {
				return errors.New("the mapping has not called its function")
			}
			return nil
		})
	}
	expectDelivery(c.endpoint)

	old := c.gateway
	old.Signal(t, syscall.SIGSTOP)
	restart(t, c.Brokers[0], program)
	c.awaitUpgrade(t, "none in progress")
	old.Signal(t, syscall.SIGCONT)
	proctest.Eventually(t, func() error {
		if !strings.Contains(old.Output(), "too old for the brokers") {
			return errors.New("the broker has not refused the old gateway")
		}
		return nil
	})

	current, endpoint := c.startGateway(t, "current", program, flags...)
	current.AwaitReady(t)
	expectDelivery(endpoint)
	must(t, old.Err())
}

// TestPreviousReleaseHeldAtALowLevel begins an upgrade of a cluster that has had --hold-upgrade since its first start.
func TestPreviousReleaseHeldAtALowLevel(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	const advice = "metadata level 15, and this release needs level 16: run all brokers and gateways with release 2.0.0"
	c := newCluster(t, 3)
	c.addGateway(patientGateway...).Program = before
	for _, n := range c.Brokers {
		n.Program, n.Env = before, holdEnv
	}
	l := c.up(t).createWithLoad(t, shards, writers)
	c.awaitUpgrade(t, advice)

	n := c.Brokers[0]
	n.Kill(t)
	files := datadir.Checksums(t, n.Dir)
	n.Program = program
	for _, n.Env = range [][]string{nil, holdEnv} {
		n.Start(t)
		if status := n.Wait(t); status != 1 || !strings.Contains(n.LastLines(1), advice) {
			t.Errorf("with %v, the broker has ended with status %d:\n%s", n.Env, status, n.LastLines(5))
		}
		if !maps.Equal(datadir.Checksums(t, n.Dir), files) {
			t.Errorf("with %v, the broker has changed its data directory", n.Env)
		}
	}
	n.Program = before
	n.StartAndWait(t)

	if _, stderr, status := proctest.Command(program, nil, "backup", t.TempDir(), "--broker", c.Addresses()); status != 1 || !strings.Contains(stderr, advice) {
		t.Errorf("the backup has status %d: %s", status, stderr)
	}
	newer, _ := c.startGateway(t, "newer-gateway", program, patientGateway...)
	proctest.Eventually(t, func() error {
		if !strings.Contains(newer.Output(), advice) {
			return errors.New("the gateway's log lacks the advice")
		}
		return nil
	})
	if _, err := newer.Get(t.Context(), "/readyz"); err == nil {
		t.Error("the gateway serves")
	}

	awaitHealthyCluster(t, n)
	c.repeat(t, "upgrade", "finish", "--yes")
	newer.AwaitReady(t)
	restart(t, n, program)
	awaitHealthyCluster(t, n)
	c.awaitUpgrade(t, fmt.Sprint("update: held at metadata level ", metadata.MinLevel))
	c.verify(t, l)
}

// TestPreviousReleaseRestartsBesideANewerBroker restarts all brokers at a low level, after one of them was upgraded.
// That broker must not raise the level if it becomes the Raft leader before the others serve.
func TestPreviousReleaseRestartsBesideANewerBroker(t *testing.T) {
	before := previousRelease(t)
	t.Parallel()
	c := newCluster(t, 3)
	c.addGateway(patientGateway...).Program = before
	for _, n := range c.Brokers {
		n.Program, n.Env = before, holdEnv
	}
	c.up(t)
	newer, older, behind := c.Brokers[0], c.Brokers[1], c.Brokers[2]
	behind.Kill(t)
	// The broker that lacks these Raft entries can't win an election. Until the kill is noticed, a change may fail.
	_, err := proctest.Retrying(c.client()).CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: new(stream), ShardCount: new(int32(1))})
	if err != nil && proctest.Code(err) != "ResourceInUseException" { // an earlier attempt created the stream
		t.Fatal(err)
	}
	proctest.AwaitActive(t, c.client(), stream)
	newer.Kill(t)
	older.Kill(t)

	newer.Program, newer.Env = program, nil
	newer.Start(t)
	proctest.Eventually(t, func() error {
		conn, err := net.Dial("tcp", newer.Gossip)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	behind.Start(t)
	proctest.Eventually(t, func() error {
		if newer.Running() && !strings.Contains(newer.Output(), "raised the metadata level") {
			return errors.New("the newer broker has neither ended nor raised the level")
		}
		return nil
	})
	if last := newer.LastLines(1); newer.Running() || !strings.Contains(last, "broker node-3 runs an older release") {
		t.Fatalf("the newer broker has not refused to start:\n%s", newer.LastLines(5))
	}

	newer.Program, newer.Env = before, holdEnv
	newer.Start(t)
	older.Start(t)
	awaitHealthyCluster(t, newer)
	c.awaitUpgrade(t, "metadata level 15")
}

func TestAdviceFinishesAnOldHold(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--hold-upgrade"}, patientGateway...)
	c.createStream(t, stream, 1)
	c.awaitUpgrade(t, "update: held")

	n := c.Brokers[2]
	n.Kill(t)
	c.refused(t, "broker node-3 does not respond", "upgrade", "finish")
	path := filepath.Join(n.Dir, "incarnation.json")
	mark, err := os.ReadFile(path)
	must(t, err)
	since := fmt.Append(nil, `"since_ms":`, time.Now().Add(-200*time.Hour).UnixMilli())
	must(t, os.WriteFile(path, regexp.MustCompile(`"since_ms":\d+`).ReplaceAll(mark, since), 0o600))
	n.StartAndWait(t)
	c.awaitHealthy(t)

	l := startLoad(t, c.client(), stream, history.New(), writers)
	c.follow(t, "the upgrade has been held for 8 days", "cluster upgrade finish")
	c.repeat(t, "upgrade", "finish", "--yes")
	restart(t, n, program) // with the flag
	awaitHealthyCluster(t, n)
	c.awaitUpgrade(t, "update: none")
	c.verify(t, l)
}

func TestRecoveryKeepsAHold(t *testing.T) {
	t.Parallel()
	d := &disaster{t: t, cluster: startClusterOf(t, 3, []string{"--hold-upgrade"}, impatientGateway...)}
	d.load = d.createWithLoad(t, 1, 1)
	d.promiseWhileInSync()
	d.lose(d.Brokers[:2]...)
	d.recover("node-3", "--gone", "node-1", "--gone", "node-2")
	d.awaitUpgrade(t, "update: held")
}
