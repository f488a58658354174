package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/health"
	"shardstream/broker/replication/archive/chunk"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestEveryReaderThroughEveryEvent gives each pair of a reader and an event a stream with the records a to f.
// The event happens when the reader has got a, b and c, and asks for d.
func TestEveryReaderThroughEveryEvent(t *testing.T) {
	events := []struct {
		name   string
		split  bool // the shard is closed before the reader starts, and a child has g
		happen func(*reading)
	}{
		{"reshard", true, func(r *reading) {
			proctest.Merge(r.t, r.api, r.name, stream.ShardName(1), stream.ShardName(2))
			r.put("h")
		}},
		{"expiry", false, func(r *reading) { r.start = 5 }},
		{"hole", true, func(r *reading) { r.hole = []uint64{3, 5} }},
		{"new-leader", false, func(r *reading) { r.settling.Store(2) }},
		{"recovery", false, (*reading).recoverShard}, // c to f are lost, and C to F get their offsets
	}
	// The columns are the events. Each "-" is a record that the reader reports as gone, and "!" is an error that stops it.
	readers := []struct {
		name string
		read func(*reading)
		want [5]string
	}{
		// A backup and a search end where the shards ended at their start. A backup omits what has expired by its end.
		{"backup", (*reading).backup, [...]string{"abcdefg", "f", "abceg", "abcdef", "abCDEF"}},
		// A search passes over a hole, whose loss was accepted. It cannot tell a hole at a shard's end from an expiry.
		{"search", (*reading).search, [...]string{"abcdefg", "abcf--", "abceg-", "abcdef", "abc---"}},
		{"live-tail", (*reading).liveTail, [...]string{"abcdefgh", "abcf--", "abceg--", "abcdef", "abcCDEF"}},
		{"mapping", (*reading).mapping, [...]string{"abcdefgh", "abcf", "abceg", "abcdef", "abcCDEF"}},
		// These two promise no order between shards, so their records are sorted.
		{"queue", (*reading).queue, [...]string{"abcdefgh", "abcf", "abceg", "abcdef", "CDEFabc"}},
		{"channel", (*reading).channel, [...]string{"abcdefgh", "abcf", "abceg", "abcdef", "CDEFabc"}},
		// A client's sequence numbers never go back, so after a recovery an operator must rewind these three.
		{"GetRecords", (*reading).getRecords, [...]string{"abcdefgh", "abcf", "abceg", "abcdef", "abc!"}},
		{"SubscribeToShard", (*reading).subscribe, [...]string{"abcdefgh", "abcf", "abceg", "abcdef", "abc!"}},
		{"tail", (*reading).tail, [...]string{"abcdefgh", "abc!", "abceg", "abcdef", "abc!"}},
	}
	site := startReadersSite(t)
	var all sync.WaitGroup // the pairs mostly wait, so -parallel must not limit them
	for _, reader := range readers {
		for i, event := range events {
			all.Go(func() {
				t.Run(reader.name+"/"+event.name, func(t *testing.T) {
					r := &reading{readersSite: site, t: t, name: reader.name + "-" + event.name, want: reader.want[i]}
					r.stream, r.event = r.name, func() { event.happen(r) }
					proctest.CreateStream(t, r.api, r.name, 1)
					if r.mustStop() {
						nextSecond() // a position from the second of its shard's creation has no time
					}
					if r.put("abcdef"); event.split {
						proctest.Split(t, r.api, r.name, stream.ShardName(0), "2")
						r.put("g")
					}
					r.leader.scripts.Store(r.view().StreamByName(r.name).Id, &r.script)
					defer r.now(0) // a search can end while its event still runs, and the event must not outlive t
					if reader.read(r); r.got != r.want || !r.happened.Load() || r.settling.Load() > 0 {
						t.Errorf("got %q, want %q; the reader has met the event: %v", r.got, r.want, r.happened.Load() && r.settling.Load() <= 0)
					}
				})
			})
			if reader.name == "backup" { // it reads all streams, and would set off the events of other pairs
				all.Wait()
			}
		}
	}
	all.Wait()
}

// readersSite is a broker behind a scriptedLeader, a gateway, and a function. Channels and the function write below dir.
type readersSite struct {
	leader                *scriptedLeader // may be nil
	broker, endpoint, dir string
	gatewayFlags          []string
	api                   *kinesis.Client
}

func startReadersSite(t *testing.T) *readersSite {
	s := newReadersSite(t)
	s.leader = startScriptedLeader(t, start(t, "--ephemeral", "--no-deliver").operator)
	s.broker = s.leader.address
	c := cluster.New(t, program)
	c.Brokers = []*cluster.Node{{GRPC: s.broker}}
	s.use(t, c.Add(cluster.Gateway, "gateway", s.gatewayFlags...))
	return s
}

// newReadersSite starts only the function.
func newReadersSite(t *testing.T) *readersSite {
	dir := t.TempDir()
	function := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct {
			Records [1]struct{ Kinesis struct{ Data []byte } }
		}
		path := filepath.Join(dir, r.URL.Query().Get("Qualifier"))
		earlier, _ := os.ReadFile(path)
		err := json.NewDecoder(r.Body).Decode(&event)
		if err := cmp.Or(err, os.WriteFile(path, append(earlier, event.Records[0].Kinesis.Data...), 0o600)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(function.Close)
	return &readersSite{dir: dir, gatewayFlags: []string{
		"--transition-delay", "0s", "--request-timeout", "2m", "--queues-on-provisioned",
		"--delivery-endpoint", "file://" + dir, "--function", "handle=" + function.URL,
	}}
}

// use starts the gateway of the readers.
func (s *readersSite) use(t *testing.T, gateway *cluster.Node) {
	gateway.StartAndWait(t)
	s.endpoint = gateway.Endpoint()
	s.api = client(s.endpoint, wholeStreams)
}

// reading is one pair of a reader and an event.
type reading struct {
	*readersSite
	script
	t                       *testing.T
	stream, name, got, want string
}

func (r *reading) put(letters string) {
	for _, letter := range []byte(letters) {
		_, err := r.api.PutRecord(r.t.Context(), &kinesis.PutRecordInput{
			StreamName: &r.name, PartitionKey: new("k"), ExplicitHashKey: new("0"), Data: []byte{letter},
		})
		must(r.t, err)
	}
}

func (r *reading) view() *metadata.View {
	v, err := health.FetchView(r.t.Context(), nil, []string{r.broker})
	must(r.t, err)
	return v.Meta
}

// recoverShard takes the shard offline as damage does, and recovers it. The broker soon finds its copy
// intact, so both commands start together, and are repeated if the broker is faster.
func (r *reading) recoverShard() {
	if r.mustStop() { // sequence numbers tell their age only within two seconds, and a real outage lasts longer
		for range 3 {
			nextSecond()
		}
		r.newMs.Store(time.Now().UnixMilli()) // the gateway can learn of the recovery before this function does
	}
	proctest.Eventually(r.t, func() error {
		m := r.view()
		sh, b := m.StreamByName(r.name).Shards[0], m.Brokers[0]
		if len(sh.Recoveries) > 0 {
			r.epoch = stream.Epoch(sh.Epoch)
			r.newMs.Store(sh.Recoveries[0].AtMs)
			return nil
		}
		replica := &pb.ReplicaRef{StreamId: sh.StreamId, ReplicaId: sh.Replicas[0].Id, Recoveries: new(uint64(0))}
		suspect := &pb.MarkSuspect{NodeId: b.NodeId, Incarnation: b.Incarnation, Replicas: []*pb.ReplicaRef{replica}}
		recovery := &pb.RecoverShard{
			StreamId: sh.StreamId, Version: sh.Version + min(sh.Leader, 1), ReplicaId: replica.ReplicaId,
			NodeId: b.NodeId, Incarnation: b.Incarnation, LostFrom: heldAt - 1, LostTo: 6,
		}
		results := make(chan string)
		for _, c := range []*pb.Command{
			{Op: &pb.Command_RecoverShard{RecoverShard: recovery}}, {Op: &pb.Command_MarkSuspect{MarkSuspect: suspect}},
		} {
			go func() {
				request := &pb.SubmitRequest{ClusterId: m.Cluster.Id, NodeId: b.NodeId, Command: c}
				results <- fmt.Sprint(pb.NewControllerClient(r.leader.broker).Submit(r.t.Context(), request))
			}()
		}
		return fmt.Errorf("no recovery: %s; %s", <-results, <-results)
	})
	proctest.AwaitActive(r.t, r.api, r.name) // the gateway then knows the recovery
}

// mustStop reports whether the reader must end with an error.
func (r *reading) mustStop() bool { return strings.HasSuffix(r.want, "!") }

// isRefused reports whether the gateway has refused a position after a lost record.
func isRefused(err error) bool {
	return err != nil && strings.Contains(err.Error(), "lost in a recovery")
}

// hasLast reports whether an ordered reader has got its last record.
func (r *reading) hasLast() bool {
	want := strings.TrimRight(r.want, "-")
	return strings.Contains(r.got, want[len(want)-1:])
}

// until repeats a step until it reports the end.
func (r *reading) until(step func() bool) {
	proctest.Eventually(r.t, func() error {
		if !step() {
			return fmt.Errorf("got %q, want %q", r.got, r.want)
		}
		return nil
	})
}

// awaitFiles waits for the records in the files that match a pattern below dir. Without arrange, the last record ends the wait.
func (r *reading) awaitFiles(pattern string, arrange func([]byte) []byte) {
	r.until(func() bool {
		var got []byte
		paths, _ := filepath.Glob(filepath.Join(r.dir, pattern))
		for _, path := range paths {
			content, _ := os.ReadFile(path)
			got = append(got, strings.ReplaceAll(abridged(string(content)), "\n", "")...)
		}
		previous := r.got
		if r.got = string(got); arrange == nil {
			return r.hasLast()
		}
		r.got = string(arrange(got))
		return len(r.got) >= len(r.want) && r.got == previous // a part of a long record counts as many records
	})
}

func (r *reading) create(kind, name string, flags ...string) {
	succeeds(r.t, append([]string{kind, "create", name, r.stream, "--from", "trim-horizon", "--endpoint", r.endpoint}, flags...)...)
}

// print starts a command whose output goes to the pair's file.
func (r *reading) print(command, source string, args ...string) {
	out, err := os.Create(filepath.Join(r.dir, r.name))
	must(r.t, err)
	defer out.Close()
	cmd := exec.Command(program, append([]string{command, source, "--endpoint", r.endpoint}, args...)...)
	cmd.Stdout, cmd.Env = out, clientEnv()
	proctest.Start(r.t, command, out.Name()+".log", cmd)
}

func (r *reading) tail() {
	r.print("tail", r.stream, "--from", "trim-horizon", "--poll-interval", "20ms")
	r.awaitFiles(r.name, func(got []byte) []byte {
		if log, _ := os.ReadFile(filepath.Join(r.dir, r.name+".log")); strings.Contains(string(log), "shardstream tail: ") {
			return append(got, '!')
		}
		return got
	})
}

func (r *reading) queue() {
	r.create("queue", r.name)
	r.print("work", r.name, "--", "cat")
	r.awaitFiles(r.name, func(got []byte) []byte { return slices.Compact(sorted(got)) }) // a queue may repeat a record
}

func (r *reading) mapping() {
	r.create("mapping", "handle:"+r.name, "--batch-size", "1")
	r.awaitFiles(r.name, nil)
}

func (r *reading) channel() {
	r.create("channel", r.name, "--bucket", r.name, "--format", "string", "--freshness", "1s", "--key-template", "data/part")
	r.awaitChannel()
}

func (r *reading) awaitChannel() { r.awaitFiles(r.name+"/data/part*", sorted) }

func sorted(letters []byte) []byte { return slices.Sorted(slices.Values(letters)) }

func (r *reading) getRecords() {
	c := history.NewConsumer(r.api, r.stream)
	must(r.t, c.Begin(r.t.Context(), &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}))
	var end string
	r.until(func() bool { // MillisBehindLatest must not be 0 before the end
		idle, err := c.Round(r.t.Context())
		if isRefused(err) {
			end = "!"
			return true
		}
		must(r.t, err)
		return idle
	})
	for _, read := range c.Reads {
		r.got += abridged(read.Value)
	}
	r.got += end
}

func (r *reading) subscribe() {
	arn := proctest.RegisterConsumer(r.t, r.api, r.stream, r.name)
	ctx, cancel := context.WithTimeout(r.t.Context(), proctest.MaxWait)
	defer cancel()
	for children := []types.ChildShard{{ShardId: new(stream.ShardName(0))}}; len(children) > 0; {
		var err error
		earlier := r.got
		_, children, err = follow(ctx, r.api, arn, *children[0].ShardId, func(records []string) bool {
			r.got = earlier + abridged(strings.Join(records, ""))
			return r.hasLast()
		})
		if isRefused(err) {
			r.got += "!"
			return
		}
		must(r.t, err)
	}
}

func (r *reading) search()   { r.poll("search") }
func (r *reading) liveTail() { r.poll("tail") }

func (r *reading) poll(route string) {
	c, cursor, gone := newCaller(r.t, r.endpoint), "", 0
	r.until(func() bool {
		answer := c.call("POST streams/"+r.stream+"/"+route, fmt.Sprintf(`{"fromMs":1,"cursor":%q}`, cursor))
		if strings.HasPrefix(answer, "429 ") {
			return false
		}
		var out struct {
			Records []struct{ Data []byte }
			Cursor  string
			Expired int
			Done    bool
		}
		if json.Unmarshal([]byte(strings.TrimPrefix(answer, "200 ")), &out) != nil {
			r.t.Fatal(answer)
		}
		for _, record := range out.Records {
			r.got += abridged(string(record.Data))
		}
		cursor, gone = out.Cursor, gone+out.Expired
		return out.Done || route == "tail" && r.hasLast()
	})
	r.got += strings.Repeat("-", gone)
}

func (r *reading) backup() {
	args := []string{"backup", filepath.Join(r.dir, r.name), "--broker", r.broker}
	if _, stderr, status := proctest.Command(program, nil, args...); strings.Contains(stderr, "was recovered during the backup") {
		succeeds(r.t, args...)
	} else if status != 0 {
		r.t.Fatal(stderr)
	}
	for _, sh := range r.view().StreamByName(r.name).Shards {
		paths, _ := filepath.Glob(fmt.Sprintf("%s/records/*/%d/%d.%d/*", args[1], sh.StreamId, sh.Number, metadata.Era(sh)))
		for _, path := range paths {
			c, _ := chunk.Parse(filepath.Base(path))
			content, _ := os.ReadFile(path)
			batches, _ := c.Batches(content) // a damaged chunk has none
			for _, b := range batches {
				r.got += string(b[len(b)-1:])
			}
		}
	}
}
