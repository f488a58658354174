package cluster

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/form"
	"shardstream/test/harness/idp"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// startMeasured starts three brokers and a gateway for a measurement of `make bench ONLY=failover`.
// SHARDSTREAM_PROGRAM names another binary to measure.
func startMeasured(t *testing.T) *cluster {
	t.Helper()
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("run make bench ONLY=failover")
	}
	return startClusterFrom(t, cmp.Or(os.Getenv("SHARDSTREAM_PROGRAM"), program), 3, nil, patientGateway...)
}

// gaps measures, for each shard, the longest time between two acknowledged puts.
type gaps struct {
	mu      sync.Mutex
	sent    []time.Time // when the last acknowledged put began
	acked   []time.Time
	longest []time.Duration
}

// watchGaps starts one writer per shard, which puts every 10 ms.
func watchGaps(l load) *gaps {
	n := len(l.shards)
	g := &gaps{sent: make([]time.Time, n), acked: slices.Repeat([]time.Time{time.Now()}, n), longest: make([]time.Duration, n)}
	for i, shard := range l.shards {
		l.Every(10*time.Millisecond, func(n int) {
			sent := time.Now()
			if l.putTo(shard, fmt.Sprint("gap ", i, " ", n)) != nil {
				return
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			g.longest[i] = max(g.longest[i], time.Since(g.acked[i]))
			g.sent[i], g.acked[i] = sent, time.Now()
		})
	}
	return g
}

// take waits until each shard has acknowledged a new put. It returns each shard's longest gap since
// the previous call.
func (g *gaps) take(t *testing.T) (longest []time.Duration) {
	t.Helper()
	began := time.Now()
	proctest.Eventually(t, func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if i := slices.IndexFunc(g.sent, began.After); i >= 0 {
			return fmt.Errorf("shard %d accepts no records", i)
		}
		longest = slices.Clone(g.longest)
		clear(g.longest)
		return nil
	})
	return longest
}

// TestMeasureFailover kills or pauses a leader of shards SHARDSTREAM_ROUNDS times, for each value of
// --acknowledge. In about four rounds of five, the victim is also the raft leader. The test prints
// the longest gap of puts in each round, and then the table for docs/reference/performance.md.
func TestMeasureFailover(t *testing.T) {
	table := "| `--acknowledge` | the leader is | times | of them the raft leader | median, s | worst, s | aim, s |\n" +
		"| --- | --- | ---: | ---: | ---: | ---: | --- |\n"
	for _, mode := range []string{"all", "two"} {
		for _, f := range []struct {
			name   string
			signal syscall.Signal
			aim    time.Duration
		}{{"killed", syscall.SIGKILL, 700 * time.Millisecond}, {"silent", syscall.SIGSTOP, 1500 * time.Millisecond}} {
			t.Run(mode+"/"+f.name, func(t *testing.T) {
				found, ofRaft := failovers(t, mode, f.signal)
				slices.Sort(found)
				worst, verdict := slices.Max(found), "met"
				if worst >= f.aim {
					verdict = "**missed**"
				}
				table += fmt.Sprintf("| `%s` | %s | %d | %d | %.2f | %.2f | %g: %s |\n",
					mode, f.name, len(found), ofRaft, found[len(found)/2].Seconds(), worst.Seconds(), f.aim.Seconds(), verdict)
			})
		}
	}
	if os.Getenv("SHARDSTREAM_MEASURE") != "" {
		fmt.Print("\n", table, "\n")
	}
}

// failovers returns the longest gap of puts in each round, and how often the victim was the raft leader.
func failovers(t *testing.T, mode string, signal syscall.Signal) (found []time.Duration, ofRaft int) {
	t.Setenv("SHARDSTREAM_ACKNOWLEDGE", mode) // not a flag, because SHARDSTREAM_PROGRAM may be a release without it
	c := startMeasured(t)
	l := c.createWithLoad(t, shards, 0)
	g := watchGaps(l)
	for round := range proctest.Count(t, "SHARDSTREAM_ROUNDS", form.Size(1, 100)) {
		// A failover of both roles takes longer, so most rounds have it.
		victim, leads, raft := c.arrangeLeader(t, round%5 != 4)
		if mode == "two" {
			c.awaitTwo(t)
		}
		g.take(t)
		at := time.Now()
		victim.Signal(t, signal)
		early := g.take(t) // puts may still succeed until the signal takes effect
		longest := max(slices.Max(early), slices.Max(g.take(t)))
		t.Logf("round %d at %s: %s, with %d leaderships, raft leader: %v, %s",
			round+1, at.Format("15:04:05.000"), victim.Name, leads, raft, longest.Round(time.Millisecond))
		if found = append(found, longest); raft {
			ofRaft++
		}
		// A paused broker restarts too. Otherwise it would report its pauses as scheduling lag, which
		// extends the timeouts of the next rounds.
		victim.End()
		victim.StartAndWait(t)
	}
	c.verify(t, l)
	return found, ofRaft
}

// arrangeLeader returns a broker of the healthy cluster that leads shards, how many it leads, and whether
// it is the raft leader. It first tries a few times to move the roles until that is as wanted.
func (c *cluster) arrangeLeader(t *testing.T, wantRaft bool) (b *broker, leads int, raft bool) {
	for attempt := 0; ; attempt++ {
		s := c.awaitHealthy(t)
		leads = 0
		for _, n := range s.Nodes {
			wanted := (n.Node == s.Raft.Leader) == wantRaft
			if n.Leads > 0 && (leads == 0 || wanted) {
				b, leads, raft = c.Named(n.Node), n.Leads, n.Node == s.Raft.Leader
			}
		}
		switch {
		case raft == wantRaft || attempt == 4:
			return b, leads, raft
		case wantRaft && attempt%2 == 0:
			other := c.Named(s.Raft.Leader)
			other.Kill(t)
			other.StartAndWait(t)
		default: // moves only the shards' leaderships
			c.repeat(t, "maintenance", "enter", b.Name, "--wait", "--interval", "50ms")
			c.repeat(t, "maintenance", "leave", b.Name)
		}
	}
}

// TestMeasureBusy runs 16 busy processes beside a cluster under load for SHARDSTREAM_SECONDS. It
// prints the numbers of elections and of fenced brokers.
func TestMeasureBusy(t *testing.T) {
	c := startMeasured(t)
	l := c.createWithLoad(t, shards, writers)
	before := c.awaitHealthy(t)
	var busy []*proctest.Process
	for range 16 {
		busy = append(busy, proctest.Start(t, "busy", filepath.Join(c.Dir, "busy.log"), exec.Command("sh", "-c", "while :; do :; done")))
	}
	period := time.Duration(proctest.Count(t, "SHARDSTREAM_SECONDS", form.Size(2, 600))) * time.Second
	time.Sleep(period) // the measured period
	for _, p := range busy {
		p.Kill(t)
	}
	after, fenced := c.awaitHealthy(t), 0
	for _, n := range c.Brokers {
		fenced += strings.Count(n.Output(), "fencing a broker")
		for line := range strings.Lines(n.Output()) {
			if strings.Contains(line, "WARN") {
				t.Log(n.Name, strings.TrimSpace(line))
			}
		}
	}
	t.Logf("%s beside %d busy processes: %d elections, %d brokers fenced", period, len(busy), after.Raft.Term-before.Raft.Term, fenced)
	c.verify(t, l)
}

// TestMeasureIdle prints the processor time that the brokers of an idle cluster with 100 shards use.
func TestMeasureIdle(t *testing.T) {
	period := form.Size(time.Second, 30*time.Second)
	c := startMeasured(t)
	c.createWithLoad(t, 100, 0).writable(t, "first")
	leader := c.awaitHealthy(t).Raft.Leader
	var before []time.Duration
	for _, n := range c.Brokers {
		before = append(before, processorTime(t, n.Process))
	}
	time.Sleep(period) // the measured period
	for i, n := range c.Brokers {
		t.Logf("%s (raft leader: %v): %.2f %% of a core", n.Name, n.Name == leader, 100*float64(processorTime(t, n.Process)-before[i])/float64(period))
	}
}

// TestMeasureTemporaryCredentials compares puts of 1 KiB that a role's session signs with those of a static key.
// Both have the same rights.
func TestMeasureTemporaryCredentials(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("run make bench ONLY=failover RUN=Temporary")
	}
	issuer, file := idp.Start(t), filepath.Join(t.TempDir(), "keys.yaml")
	identities(t, file, issuer, "writer")
	c := startCluster(t, 1, "--auth", "sigv4", "--credentials", file)
	c.createStream(t, stream, 4)
	comparePuts(t, [2]putter{
		{"a static key", c.gateway, c.client(), credentials.NewStaticCredentialsProvider("writer", "s", "")},
		{"a session", c.gateway, c.client(), assumeWriter(t, c.endpoint, issuer)},
	})
}

// TestMeasureSignedPut compares a gateway of SHARDSTREAM_PROGRAM with one of this build, for a key with lists.
func TestMeasureSignedPut(t *testing.T) {
	other := cmp.Or(os.Getenv("SHARDSTREAM_PROGRAM"), program)
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("run SHARDSTREAM_PROGRAM=FILE make bench ONLY=failover RUN=SignedPut")
	}
	file := filepath.Join(t.TempDir(), "keys.yaml")
	identities(t, file, idp.Start(t), "writer")
	args := []string{"--auth", "sigv4", "--credentials", file}
	c := startClusterFrom(t, other, 1, nil, args...)
	c.createStream(t, stream, 4)
	ours, endpoint := c.startGateway(t, "ours", program, args...)
	ours.AwaitReady(t)
	key := credentials.NewStaticCredentialsProvider("writer", "s", "")
	comparePuts(t, [2]putter{{other, c.gateway, c.client(), key}, {"this build", ours, clientOf(endpoint, aws.NopRetryer{}), key}})
}

type putter struct {
	name    string
	gateway *process
	client  *kinesis.Client
	key     aws.CredentialsProvider
}

// comparePuts prints the costs of puts of 1 KiB. The two take turns, so that a change of the machine's speed hits both.
func comparePuts(t *testing.T, both [2]putter) {
	const writers, puts = 16, 20
	rounds := form.Size(4, 400)
	var wall, processor [2]time.Duration
	for turn := range 2 * rounds {
		i := (turn + 1) / 2 % 2
		p := both[i]
		began, before := time.Now(), processorTime(t, p.gateway.Process)
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				in := &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new(strconv.Itoa(w)), Data: []byte(pack.Noise(1024))}
				for range puts {
					if _, err := p.client.PutRecord(t.Context(), in, func(o *kinesis.Options) { o.Credentials = p.key }); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
		wall[i], processor[i] = wall[i]+time.Since(began), processor[i]+processorTime(t, p.gateway.Process)-before
	}
	for name, d := range map[string][2]time.Duration{"the gateway's processor time": processor, "wall time": wall} {
		n := time.Duration(rounds * writers * puts)
		t.Logf("%s for a put: %s with %s, %s with %s: %.3f ×", name, d[0]/n, both[0].name, d[1]/n, both[1].name, float64(d[1])/float64(d[0]))
	}
}

// processorTime returns the user and system time that the process has used.
func processorTime(t *testing.T, p *proctest.Process) time.Duration {
	t.Helper()
	used, _, err := proctest.Usage(p.Cmd.Process.Pid)
	must(t, err)
	return used
}
