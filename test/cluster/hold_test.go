package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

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

// awaitCompressed waits until each broker has a compressed batch.
func (c *cluster) awaitCompressed(t *testing.T) {
	t.Helper()
	for _, n := range c.Brokers {
		proctest.Eventually(t, func() error {
			if !datadir.HasCompressed(n.Dir) {
				return errors.New("no batch is compressed after the update")
			}
			return nil
		})
	}
}

func TestPreviousReleaseAfterAHold(t *testing.T) {
	oldest, second := release100(t), releaseIn(t, "SHARDSTREAM_110")
	third, fourth := releaseIn(t, "SHARDSTREAM_120"), releaseIn(t, "SHARDSTREAM_130")
	t.Parallel()
	t.Run("from 1.0.0", func(t *testing.T) { holdRollBackAndFinish(t, "1.0.0 or 1.1.0 or 1.2.0 or 1.3.0", oldest, fourth) })
	t.Run("from 1.1.0", func(t *testing.T) { holdRollBackAndFinish(t, "1.1.0 or 1.2.0 or 1.3.0", second) })
	t.Run("from 1.2.0", func(t *testing.T) { holdRollBackAndFinish(t, "1.2.0 or 1.3.0", third) })
	t.Run("from 1.3.0", func(t *testing.T) { holdRollBackAndFinish(t, "1.3.0", fourth) })
}

// holdRollBackAndFinish takes all brokers and gateways of a held cluster from one release through those between to this build,
// back and forward again, and finishes the upgrade. Writers put without retries all the time, and may get no error.
func holdRollBackAndFinish(t *testing.T, rollbacks, before string, between ...string) {
	t.Parallel()
	const firstCompressingLevel = 12
	level := levelOf(t, before)
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	c.Env = append(os.Environ(), "SHARDSTREAM_HOLD_UPGRADE=true")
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
	for _, binary := range between {
		brokers(binary, c.Brokers...)
		gateway(filepath.Base(binary), binary)
	}

	brokers(program, c.Brokers[:2]...)
	c.refused(t, "broker node-3 runs an older release", "upgrade", "finish")
	brokers(program, c.Brokers[2])
	gateway("held", program)
	c.awaitUpgrade(t, fmt.Sprint("update: held at metadata level ", level))
	c.awaitUpgrade(t, "rollback: possible to release "+rollbacks)

	gateway("back", before)
	brokers(before, c.Brokers...)

	brokers(program, c.Brokers...)
	gateway("again", program)
	if level < firstCompressingLevel && datadir.HasCompressed(c.Brokers[0].Dir) {
		t.Error("a batch was compressed during the hold")
	}
	c.repeat(t, "upgrade", "finish", "--yes")
	c.awaitUpgrade(t, "update: none")
	c.awaitCompressed(t)

	n := c.Brokers[0]
	restart(t, n, before)
	n.Wait(t) // the way back has ended
	n.Program = program
	n.Start(t)
	awaitHealthyCluster(t, n)
	c.awaitUpgrade(t, "update: none")
	l.NoErrors(t)
	c.verify(t, l)
}

func TestPreviousReleaseKeepsItsLastHolder(t *testing.T) {
	before := releaseIn(t, "SHARDSTREAM_130") // the newest release with a lower level
	t.Parallel()
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	c.Brokers[0].Env = []string{"SHARDSTREAM_HOLD_UPGRADE=true"}
	for _, n := range c.Brokers {
		restart(t, n, program)
		awaitHealthyCluster(t, n)
	}
	c.awaitUpgrade(t, fmt.Sprint("update: held at metadata level ", levelOf(t, before)))
	c.refused(t, "only broker node-1 holds", "remove", "node-1", "--yes")
	if _, errs, code := proctest.Command(before, nil, "cluster", "remove", "node-1", "--broker", c.Addresses()); code != 1 || !strings.Contains(errs, "only broker node-1 holds") {
		t.Errorf("the previous release's command has status %d: %s", code, errs)
	}
}

func TestAdviceFinishesAnOldHold(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--hold-upgrade"}, patientGateway...)
	c.createStream(t, stream, 1)
	for _, through := range [][]string{{"--broker", c.Addresses()}, {"--endpoint", c.endpoint}} {
		_, errs, code := proctest.Command(program, nil, append([]string{"stream", "compression", stream, "small"}, through...)...)
		if code != 1 || !strings.Contains(errs, "cluster upgrade status") {
			t.Errorf("compression with %v: status %d: %s", through, code, errs)
		}
	}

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
	c.awaitCompressed(t)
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
