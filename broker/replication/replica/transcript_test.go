package replica

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

var update = flag.Bool("update", false, "write the replicas' new output into the transcripts")

// TestTranscripts runs the commands in testdata/*.txt on three replicas of a shard. Lines with a
// command begin with "> ". After each command, the file has what the replicas did. The
// transcripts introduce the protocol to readers.
//
//	elect NODE         the metadata names the leader of the next epoch
//	put NODE           a gateway sends a record to a leader
//	sync NODE...       the nodes' disks complete all writes
//	wait TIME          time passes
//	cut NODE           the node's connections break
//	heal NODE          the node's connections are open again
//	crash NODE         the node's process ends, and its disk loses all writes that are not complete
//	start NODE         the node starts again
//	two                the brokers get --acknowledge two; late batches then wait for "late"
//	late               the time has come for high watermarks and late batches
//	hedge              3 ms pass
//	fence NODE         the metadata takes the node for dead
//	accept             the metadata accepts the in-sync set that a leader has proposed
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no transcripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := play(t, string(text))
			if *update {
				err = os.WriteFile(file, []byte(got), 0o644)
			}
			if err != nil || !*update && got != string(text) {
				t.Errorf("the transcript is out of date (%v): run the test with -update and review the changes. New output:\n%s", err, got)
			}
		})
	}
}

// play runs the commands of a transcript, and returns the transcript with the replicas' new output.
func play(t *testing.T, text string) string {
	s := newStage(t)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if command, is := strings.CutPrefix(line, "> "); is {
			fmt.Fprintln(&s.out, line)
			s.run(strings.Fields(command))
		} else if line == "" || strings.HasPrefix(line, "#") {
			fmt.Fprintln(&s.out, line)
		}
	}
	return s.out.String()
}

// stage has the nodes, the network between them, and the metadata.
type stage struct {
	t       *testing.T
	out     strings.Builder
	nodes   map[stream.NodeID]*machine
	view    View
	pending *pb.InSyncChange
	elapsed time.Duration
	puts    int
	slow    stream.NodeID // the node that the cluster avoids, if any

	tolerance time.Duration // of all nodes
}

func newStage(t *testing.T) *stage {
	s := &stage{t: t, nodes: make(map[stream.NodeID]*machine), view: View{MinInSync: 2, Open: true}}
	for i, name := range []stream.NodeID{"a", "b", "c"} {
		id := stream.ReplicaID(i + 1)
		s.view.InSync = append(s.view.InSync, id)
		s.view.Members = append(s.view.Members, Member{ID: id, Node: name, Eligible: true, Incarnation: 1})
		s.nodes[name] = &machine{stage: s, name: name, id: id, log: &memoryLog{}}
		s.nodes[name].start()
	}
	return s
}

func (s *stage) say(format string, args ...any) { fmt.Fprintf(&s.out, "  "+format+"\n", args...) }

func (s *stage) each(do func(*machine)) {
	for _, name := range slices.Sorted(maps.Keys(s.nodes)) {
		if m := s.nodes[name]; m.replica != nil {
			do(m)
		}
	}
}

func (s *stage) run(words []string) {
	var m *machine
	if len(words) > 1 {
		m = s.nodes[stream.NodeID(words[1])]
	}
	switch words[0] {
	case "elect":
		s.view.Leader, s.view.Epoch = m.id, s.view.Epoch+1
		s.publish()
	case "put":
		s.puts++
		name := fmt.Sprintf("put %d", s.puts)
		base, _, err := m.replica.Append(batchOf(byte(s.puts), 0, 0, 0, 0, 1), AppendOptions{}, func(err error) {
			if err != nil {
				s.say("%s: %s fails: %s", m.name, name, stream.KindOf(err))
			} else {
				s.say("%s: %s is acknowledged", m.name, name)
			}
		})
		if err != nil {
			s.say("%s: %s is refused: %s", m.name, name, stream.KindOf(err))
		} else {
			s.say("%s: %s gets offset %d", m.name, name, base)
		}
	case "sync":
		for _, name := range words[1:] {
			s.nodes[stream.NodeID(name)].log.sync()
			s.settle()
		}
	case "cut":
		m.cutOff = true
	case "heal":
		m.cutOff = false
		s.connect(m)
	case "crash":
		m.replica, m.cutOff = nil, false
		m.log.crash()
	case "start":
		for i := range s.view.Members {
			if s.view.Members[i].ID == m.id {
				s.view.Members[i].Incarnation++
			}
		}
		m.start()
		s.publish()
		s.connect(m)
	case "accept":
		s.view.InSync, s.view.Spare = nil, int(s.pending.Spare)
		for _, id := range s.pending.InSync {
			s.view.InSync = append(s.view.InSync, stream.ReplicaID(id))
		}
		s.pending = nil
		s.publish()
	case "two":
		s.view.MaySpare = true
		s.publish()
	case "late":
		s.each(func(m *machine) {
			maps.Copy(m.pushes, m.marks)
			clear(m.marks)
		})
	case "hedge":
		s.elapsed += HedgeEvery
		s.each(func(m *machine) { m.hedging = m.hedging && m.replica.Hedge() })
	case "fence":
		s.view.Members[m.id-1].Eligible = false
		s.publish()
	case "wait":
		d, err := time.ParseDuration(words[1])
		if err != nil {
			s.t.Fatal(err)
		}
		for end := s.elapsed + d; s.elapsed < end; {
			s.elapsed += TickEvery
			s.each(func(m *machine) { m.replica.Tick() })
			s.settle()
		}
	default:
		s.t.Fatalf("no such command: %s", words[0])
	}
	s.settle()
}

// connect opens the streams between a node and the others.
func (s *stage) connect(m *machine) {
	s.each(func(other *machine) {
		other.replica.PeerUp(m.name)
		m.replica.PeerUp(other.name)
	})
}

// publish passes the newest metadata to all running nodes.
func (s *stage) publish() {
	s.view.Version++
	v := s.view
	v.Members, v.InSync = slices.Clone(v.Members), slices.Clone(v.InSync)
	s.each(func(m *machine) { m.replica.SetView(v) })
}

// settle delivers messages until there are none.
func (s *stage) settle() {
	for moved := true; moved; {
		moved = false
		s.each(func(m *machine) { moved = m.send() || moved })
	}
}

// machine is a node with one replica.
type machine struct {
	stage   *stage
	name    stream.NodeID
	id      stream.ReplicaID
	log     *memoryLog
	replica *Replica
	cutOff  bool
	life    uint64

	pushes, marks, answers map[stream.NodeID]bool
	hedging                bool
}

func (m *machine) start() {
	m.life++
	m.pushes, m.marks, m.answers = make(map[stream.NodeID]bool), make(map[stream.NodeID]bool), make(map[stream.NodeID]bool)
	key := stream.ReplicaKey{Shard: stream.ShardID{Stream: 1}, Replica: m.id}
	m.replica = New(key, m.name, m.life, m.log, m, &DedupBudget{})
}

// send delivers the replica's messages to the other nodes. It reports whether there were any.
func (m *machine) send() (sent bool) {
	for _, to := range slices.Sorted(maps.Keys(m.pushes)) {
		delete(m.pushes, to)
		peer := m.stage.nodes[to]
		if m.cutOff || peer.cutOff || peer.replica == nil {
			continue
		}
		f := new(pb.PushFrame)
		for more := true; more; {
			_, more = m.replica.Fill(to, Recent, f, 1<<20)
		}
		say := func(format string, args ...any) {
			sent = true
			m.stage.say("%s -> %s: "+format, append([]any{m.name, to}, args...)...)
		}
		for _, h := range f.Hands {
			say("follow me in epoch %d", h.Epoch)
			peer.replica.HandleHandshake(m.name, h)
		}
		for _, t := range f.Fetches {
			say("send me your batches from %d on", t.From)
			peer.replica.HandleFetch(m.name, t)
		}
		for _, c := range f.Cuts {
			say("cut your log at %d", c.To)
			peer.replica.HandleTruncate(m.name, c)
		}
		for _, a := range f.Appends {
			b := stream.Batch(slices.Clone(a.Batch))
			say("batch %d of epoch %d, high watermark %d", b.Base(), b.Epoch(), a.HighWatermark)
			a.Batch = b
			peer.replica.HandleAppend(m.name, a)
		}
		for _, w := range f.Marks {
			say("high watermark %d", w.HighWatermark)
			peer.replica.HandleWatermark(m.name, w)
		}
	}
	for _, to := range slices.Sorted(maps.Keys(m.answers)) {
		delete(m.answers, to)
		peer := m.stage.nodes[to]
		if m.cutOff || peer.cutOff || peer.replica == nil {
			continue
		}
		f := new(pb.AnswerFrame)
		m.replica.FillResponse(to, f)
		say := func(format string, args ...any) {
			sent = true
			m.stage.say("%s -> %s: "+format, append([]any{m.name, to}, args...)...)
		}
		for _, r := range f.Replies {
			var epochs []string
			for _, e := range r.Epochs {
				epochs = append(epochs, fmt.Sprintf(", epoch %d begins at %d", e.Epoch, e.First))
			}
			say("my log ends at %d%s", r.End, strings.Join(epochs, ""))
			peer.replica.HandleReply(m.name, r)
		}
		for _, t := range f.Fetched {
			for _, b := range t.Batches {
				say("batch %d of epoch %d", stream.Batch(b).Base(), stream.Batch(b).Epoch())
			}
			peer.replica.HandleFetched(m.name, t)
		}
		for _, a := range f.Acks {
			say("my disk has all before %d", a.DurableEnd)
			peer.replica.HandleAck(m.name, a)
		}
		for _, n := range f.Nacks {
			say("no: %s", stream.Kind(n.Error))
			peer.replica.HandleNack(m.name, n)
		}
	}
	return sent
}

func (m *machine) Now() int64                                     { return 1 }
func (m *machine) Recent() int64                                  { return 0 }
func (m *machine) Elapsed() time.Duration                         { return m.stage.elapsed }
func (m *machine) PushReady(to stream.NodeID, _ Lane, _ *Replica) { m.pushes[to] = true }
func (m *machine) ResponseReady(to stream.NodeID, _ *Replica)     { m.answers[to] = true }
func (m *machine) Deferred(stream.NodeID, int, bool)              {}
func (m *machine) NeedHedge(*Replica)                             { m.hedging = true }
func (m *machine) Waited(stream.NodeID, Wait)                     {}
func (m *machine) IsSlow(node stream.NodeID) bool                 { return node == m.stage.slow }
func (m *machine) Tolerance() time.Duration                       { return m.stage.tolerance }
func (m *machine) NeedTick(*Replica)                              {}

func (m *machine) WatermarkReady(to stream.NodeID, _ Lane, _ *Replica) {
	if m.stage.view.MaySpare {
		m.marks[to] = true
	} else {
		m.pushes[to] = true
	}
}

func (m *machine) ProposeInSync(_ *Replica, c *pb.InSyncChange) {
	if m.stage.pending != c {
		var names []string
		for _, id := range c.InSync {
			names = append(names, string(rune('a'+id-1)))
		}
		if c.Spare > 0 {
			names = append(names, "with a spare")
		}
		m.stage.say("%s asks the metadata for the in-sync set %s", m.name, strings.Join(names, " "))
	}
	m.stage.pending = c
}

func (m *machine) ProposeSeal(_ *Replica, _ stream.Epoch, _ uint64, final stream.Offset, _ int64) {
	m.stage.say("%s asks the metadata to close the shard at %d", m.name, final)
}

func (m *machine) Dropped(stream.ReplicaKey, stream.Offset, stream.Offset, int64) {}

func (m *machine) Alarm(_ *Replica, suspect stream.NodeID, what string) {
	m.stage.say("%s: ALARM about broker %s: %s", m.name, suspect, what)
}

// memoryLog is a log whose writes become durable when the test calls sync.
type memoryLog struct {
	Log            // nil; no transcript uses the other methods
	now, disk      content
	writes         []func(*content)
	done           []func(error)
	hw, durableEnd stream.Offset
}

type content struct {
	epoch   stream.Epoch
	batches []stream.Batch
}

func (c content) end() stream.Offset {
	if len(c.batches) == 0 {
		return 0
	}
	return c.batches[len(c.batches)-1].End()
}

func (l *memoryLog) write(change func(*content), done func(error)) error {
	change(&l.now)
	l.writes, l.done = append(l.writes, change), append(l.done, done)
	return nil
}

func (l *memoryLog) sync() {
	done := l.done
	for _, change := range l.writes {
		change(&l.disk)
	}
	l.writes, l.done, l.durableEnd = nil, nil, l.disk.end()
	for _, f := range done {
		f(nil)
	}
}

func (l *memoryLog) crash() {
	l.now = content{l.disk.epoch, slices.Clone(l.disk.batches)}
	l.writes, l.done, l.hw = nil, nil, 0
}

func (l *memoryLog) Append(b stream.Batch, done func(error)) error {
	return l.write(func(c *content) { c.batches = append(c.batches, b) }, done)
}

func (l *memoryLog) AppendToReserve(b stream.Batch, done func(error)) error { return l.Append(b, done) }

func (l *memoryLog) Adopt(epoch stream.Epoch, done func(error)) error {
	return l.write(func(c *content) { c.epoch = epoch }, done)
}

func (l *memoryLog) TruncateAsync(to stream.Offset, done func(error)) error {
	l.durableEnd = min(l.durableEnd, to)
	return l.write(func(c *content) {
		c.batches = slices.DeleteFunc(slices.Clone(c.batches), func(b stream.Batch) bool { return b.End() > to })
	}, done)
}

func (l *memoryLog) Epoch() stream.Epoch        { return l.now.epoch }
func (l *memoryLog) Start() stream.Offset       { return 0 }
func (l *memoryLog) DurableEnd() stream.Offset  { return l.durableEnd }
func (l *memoryLog) End() stream.Offset         { return l.now.end() }
func (l *memoryLog) LastArrival() int64         { return 0 }
func (l *memoryLog) HW() stream.Offset          { return l.hw }
func (l *memoryLog) SetHW(o stream.Offset)      { l.hw = o }
func (l *memoryLog) RecentStart() stream.Offset { return 0 }

func (l *memoryLog) FindTime(int64) (stream.Offset, error) { return 0, nil }

func (l *memoryLog) InheritEpochs([]recordlog.EpochStart) {}

func (l *memoryLog) EpochTable() (table []recordlog.EpochStart) {
	for _, b := range l.now.batches {
		if n := len(table); n == 0 || table[n-1].Epoch != b.Epoch() {
			table = append(table, recordlog.EpochStart{Epoch: b.Epoch(), First: b.Base()})
		}
	}
	return table
}

func (l *memoryLog) EpochOf(o stream.Offset) stream.Epoch {
	for _, b := range l.now.batches {
		if b.End() == o {
			return b.Epoch()
		}
	}
	return 0
}

func (l *memoryLog) Read(from, _ stream.Offset, maxBytes int) (batches []stream.Batch, _ error) {
	for _, b := range l.now.batches {
		if b.Base() >= from && maxBytes > 0 {
			batches = append(batches, b)
			maxBytes -= len(b)
		}
	}
	return batches, nil
}
