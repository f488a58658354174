package cluster

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestScaleLoop grows a cluster from three brokers to seven and shrinks it to any three of
// them, again and again. It follows the steps of docs/operate/operations.md without a pause. In each
// round, one broker is killed during one of the steps and starts again at once. Removed brokers
// join the next round with empty disks. The test prints how long the metadata had no leader, and
// each command that had to be repeated.
//
// The test is skipped by default. The quick tests cover a round with a simulated clock
// (TestBubbleScaleOutAndInInAHurry), and a round without a kill (TestScaleOutAndIn).
func TestScaleLoop(t *testing.T) {
	if !form.Long() && os.Getenv("SHARDSTREAM_ROUNDS") == "" {
		t.Skip("set SHARDSTREAM_ROUNDS=20 to run 20 rounds")
	}
	random := rand.New(rand.NewPCG(proctest.Seed(t), 0))
	c := startCluster(t, 3, patientGateway...)
	l := c.createWithLoad(t, shards, writers)
	leaderless := c.watchLeader(t)
	for range 4 {
		c.add()
	}
	all := c.Brokers // the first three are members of the cluster
	for round := range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
		began, fault := time.Now(), random.IntN(3)
		kill := func(step int) {
			if step != fault {
				return
			}
			victim, after := all[random.IntN(len(all))], time.Duration(random.IntN(2000))*time.Millisecond
			time.Sleep(after) // kill the broker at a random moment of the step
			t.Logf("kill -9 of %s %s after step %d has begun", victim.Name, after, step)
			if !errors.Is(victim.Cmd.Process.Kill(), os.ErrProcessDone) { // a removed broker has already exited
				<-victim.Exited
				victim.Start(t)
			}
		}
		for _, n := range all[3:] {
			n.Wipe(t)
			n.Join(c.Brokers, 0)
			n.Start(t)
		}
		kill(0)
		for _, n := range all {
			n.AwaitReady(t)
		}
		joined := time.Since(began)

		var operator sync.WaitGroup
		operator.Go(func() { c.repeat(t, "rebalance", "--wait") })
		kill(1)
		operator.Wait()
		balanced := time.Since(began)

		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, n := range all[3:] {
			operator.Go(func() {
				c.repeat(t, "drain", n.Name, "--wait")
				c.repeat(t, "remove", n.Name, "--yes")
			})
		}
		kill(2)
		operator.Wait()
		for _, n := range all[3:] {
			n.Wait(t) // a removed broker exits by itself
		}
		t.Logf("round %d: joined after %s, balanced after %s, removed after %s; longest time without a leader of the metadata so far: %s",
			round+1, joined, balanced, time.Since(began), leaderless())
		if t.Failed() {
			return
		}
	}
	c.Brokers = all[:3]
	c.awaitHealthy(t)
	c.verify(t, l)
}

// repeat runs a command of `shardstream cluster` until it succeeds, because the cluster may
// refuse it while a broker is down.
func (c *cluster) repeat(t *testing.T, args ...string) {
	command := append(append([]string{"cluster"}, args...), "--broker", c.Addresses())
	for until := time.Now().Add(proctest.MaxWait); ; time.Sleep(time.Second) {
		_, errs, code := proctest.Command(program, nil, command...)
		if code == 0 {
			return
		}
		t.Logf("%s: status %d: %s", strings.Join(args, " "), code, errs)
		if code != 1 || time.Now().After(until) {
			t.Errorf("%s did not succeed", strings.Join(args, " "))
			return
		}
	}
}

// watchLeader makes calls that need the raft leader until the test ends. The returned function
// reports the longest time between two successful calls.
func (c *cluster) watchLeader(t *testing.T) (longest func() time.Duration) {
	var (
		mu      sync.Mutex
		most    time.Duration
		asking  sync.WaitGroup
		k, name = c.client(), stream
	)
	asking.Go(func() {
		for last := time.Now(); t.Context().Err() == nil; time.Sleep(20 * time.Millisecond) {
			if _, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &name}); err != nil {
				continue
			}
			mu.Lock()
			most = max(most, time.Since(last))
			mu.Unlock()
			last = time.Now()
		}
	})
	t.Cleanup(asking.Wait)
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return most
	}
}
