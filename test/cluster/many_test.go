package cluster

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestManyShards measures restarts and the creation of streams in a cluster of three brokers, first
// without shards and then with about 100,000. Compare the two results, because the times also
// depend on how busy the machine is.
func TestManyShards(t *testing.T) {
	form.LongOnly(t)
	c := startCluster(t, 3, "--transition-delay", "1s", "--request-timeout", "2m")
	c.timeActs(t, "small")
	for i := range 10 {
		name := fmt.Sprintf("many-%d", i)
		c.timed(t, "9,990 shards are created", func() { c.createPatiently(t, name, 9_990) })
	}
	c.timeActs(t, "large")
}

// timeActs measures an idle cluster, the creation of streams, and the restart of each broker.
func (c *cluster) timeActs(t *testing.T, size string) {
	t.Helper()
	c.timed(t, "idle cluster", func() { time.Sleep(20 * time.Second) })
	for i := range 5 {
		c.timed(t, "a stream is created (1 s of this is a fixed delay)", func() { c.createStream(t, fmt.Sprintf("%s-%d", size, i), 1) })
	}
	for _, n := range c.Brokers {
		c.timed(t, n.Name+" stops", func() {
			n.Stop(t, syscall.SIGTERM)
		})
		c.timed(t, "cluster status", func() {
			switch s, err := c.status(t); {
			case err != nil:
				t.Error(err)
			case s.Shards.Offline > 0:
				t.Errorf("%d shards have no leader after a stop", s.Shards.Offline)
			}
		})
		c.timed(t, n.Name+" starts and catches up", func() { n.StartAndWait(t) })
		c.timed(t, "all replicas are in sync again", func() { c.awaitHealthy(t) })
	}
}

// createPatiently creates a stream with many retries, because the machine may be busy.
func (c *cluster) createPatiently(t *testing.T, name string, shards int32) {
	t.Helper()
	k := clientOf(c.endpoint, retry.NewStandard(func(o *retry.StandardOptions) { o.MaxAttempts = 20 }))
	_, err := k.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: &name, ShardCount: &shards})
	if err != nil && !strings.Contains(err.Error(), "ResourceInUse") { // an earlier attempt created the stream
		t.Fatal(err)
	}
	if err := kinesis.NewStreamExistsWaiter(k).Wait(t.Context(), &kinesis.DescribeStreamInput{StreamName: &name, Limit: aws.Int32(1)}, proctest.MaxWait); err != nil {
		t.Fatal(err)
	}
}

// timed logs the duration of act, and the processor time and memory of each process.
func (c *cluster) timed(t *testing.T, what string, act func()) {
	t.Helper()
	all := c.Nodes()
	before := make([]time.Duration, len(all))
	for i, p := range all {
		before[i], _, _ = proctest.Usage(p.Cmd.Process.Pid)
	}
	began := time.Now()
	act()
	line := fmt.Sprintf("%s: %s;", what, time.Since(began).Round(time.Millisecond))
	for i, p := range all {
		if cpu, memory, _ := proctest.Usage(p.Cmd.Process.Pid); memory > 0 {
			if cpu < before[i] { // the process was restarted
				before[i] = 0
			}
			line += fmt.Sprintf(" %s %s of processor time, %d MiB;", p.Name, cpu-before[i], memory>>20)
		}
	}
	t.Log(line)
}
