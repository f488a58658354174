package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"shardstream/stream"
	"shardstream/test/harness/form"
)

// The model runs real stores under a small raft implementation that calls them
// in the same order as hashicorp/raft. It delays and drops messages, and crashes
// nodes around each disk write. It checks that each term has at most one leader,
// that each node votes once per term, and that committed entries survive.

var errPower = errors.New("the power is off")

// modelDisk holds a node's files.
type modelDisk struct {
	rnd *rand.Rand
	// seen is the mark file as reads see it, and safe is its synced contents.
	seen, safe []byte
	log        map[uint64]raft.Log
	stable     map[string][]byte
	snap       raft.Log // index and term of the newest snapshot
	fuse       int      // number of writes before a crash; negative disables the crash
	lazyVote   bool     // skips the mark's syncs, to check that the model notices
}

func newModelDisk(rnd *rand.Rand) *modelDisk {
	d := &modelDisk{rnd: rnd, seen: make([]byte, 4*slotStep), log: make(map[uint64]raft.Log), stable: make(map[string][]byte), fuse: -1}
	page, err := encodePage(marks{}, values{}, 1)
	if err != nil {
		panic(err)
	}
	copy(d.seen[slotStep:], page)
	copy(d.seen[3*slotStep:], page)
	d.safe = bytes.Clone(d.seen)
	return d
}

// dead reports whether the node dies in this write, before or after its effect.
func (d *modelDisk) dead() (before, after bool) {
	if d.fuse < 0 {
		return false, false
	}
	if d.fuse--; d.fuse >= 0 {
		return false, false
	}
	d.fuse = 0 // later writes fail as well
	if d.rnd.IntN(2) == 0 {
		return true, true
	}
	return false, true
}

func (d *modelDisk) write(effect func()) error {
	before, after := d.dead()
	if !before {
		effect()
	}
	if after {
		return errPower
	}
	return nil
}

// powerCut keeps a random subset of the mark's unsynced sectors.
func (d *modelDisk) powerCut() {
	const sector = 512
	for at := 0; at < len(d.seen); at += sector {
		if d.rnd.IntN(2) == 0 {
			copy(d.safe[at:at+sector], d.seen[at:at+sector])
		}
	}
	d.seen = bytes.Clone(d.safe)
}

// modelMark simulates the mark file. modelBolt simulates bbolt, with atomic
// writes.
type (
	modelMark struct{ *modelDisk }
	modelBolt struct{ *modelDisk }
)

func (d modelMark) ReadAt(p []byte, at int64) (int, error) {
	if n := copy(p, d.seen[at:]); n < len(p) {
		return n, io.EOF
	}
	return len(p), nil
}

func (d modelMark) WriteAt(p []byte, at int64) (int, error) {
	return len(p), d.write(func() { copy(d.seen[at:], p) })
}

func (d modelMark) Sync() error {
	return d.write(func() {
		if !d.lazyVote {
			d.safe = bytes.Clone(d.seen)
		}
	})
}

func (modelMark) Close() error { return nil }

func (d modelBolt) FirstIndex() (uint64, error) {
	var first uint64
	for i := range d.log {
		if first == 0 || i < first {
			first = i
		}
	}
	return first, nil
}

func (d modelBolt) LastIndex() (uint64, error) {
	var last uint64
	for i := range d.log {
		last = max(last, i)
	}
	return last, nil
}

func (d modelBolt) GetLog(i uint64, l *raft.Log) error {
	got, ok := d.log[i]
	if !ok {
		return raft.ErrLogNotFound
	}
	*l = got
	return nil
}

func (d modelBolt) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d modelBolt) StoreLogs(logs []*raft.Log) error {
	return d.write(func() {
		for _, l := range logs {
			d.log[l.Index] = *l
		}
	})
}

func (d modelBolt) DeleteRange(lo, hi uint64) error {
	return d.write(func() {
		for i := lo; i <= hi; i++ {
			delete(d.log, i)
		}
	})
}

func (d modelBolt) Set(k, v []byte) error {
	return d.write(func() { d.stable[string(k)] = bytes.Clone(v) })
}

func (d modelBolt) Get(k []byte) ([]byte, error) {
	if v, ok := d.stable[string(k)]; ok {
		return v, nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

func (d modelBolt) SetUint64([]byte, uint64) error   { panic("unused") }
func (d modelBolt) GetUint64([]byte) (uint64, error) { panic("unused") }
func (d modelBolt) Close() error                     { return nil }

// modelNode is one node's in-memory raft state.
type modelNode struct {
	id    int
	disk  *modelDisk
	store *store // nil while the node is down
	life  int    // counts the starts

	term      uint64
	leader    int // -1 if unknown
	role      raft.RaftState
	commit    uint64
	votes     map[int]bool
	start     uint64 // first index of this leader's term
	next      []uint64
	match     []uint64
	reads     int // number of reads that this leader has begun
	readers   map[int]bool
	readFrom  uint64 // the leader's commit index when the read began
	readWants uint64 // the cluster's true commit index when the read began
}

type modelMessage struct {
	from, to         int
	fromLife, toLife int  // a restart of either node drops the message
	log              bool // the message carries entries or a snapshot
	handle           func()
}

type model struct {
	rnd       *rand.Rand
	nodes     []*modelNode
	voters    int // number of voters; the remaining nodes are nonvoters
	messages  []modelMessage
	leaders   map[uint64]int
	ballots   map[[2]uint64]int   // chosen candidate, by term and voter
	meant     map[[2]uint64][]int // like ballots, but includes interrupted votes
	committed []uint64            // term of each committed entry, by index
	by        []uint64            // term in which each entry was committed
	unrest    int                 // elections per 1,000 steps; also scales the crashes
	elections int
	trace     []string
	broken    string
}

func newModel(seed uint64, voters, nonvoters int) *model {
	m := &model{
		rnd: rand.New(rand.NewPCG(seed, 0)), unrest: 2 + int(seed%16), voters: voters, leaders: make(map[uint64]int),
		ballots: make(map[[2]uint64]int), meant: make(map[[2]uint64][]int), committed: []uint64{0}, by: []uint64{0},
	}
	for i := range voters + nonvoters {
		m.nodes = append(m.nodes, &modelNode{id: i, disk: newModelDisk(m.rnd)})
	}
	for _, n := range m.nodes {
		m.open(n)
	}
	return m
}

func (m *model) say(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) fail(format string, args ...any) {
	if m.broken == "" {
		m.broken = fmt.Sprintf(format, args...)
		m.say("%s", m.broken)
	}
}

// abortOn aborts the current handler on an error. model.run recovers the panic.
func abortOn(err error) {
	if err != nil {
		panic(err)
	}
}

// run runs a node's handler, and crashes the node if the handler fails.
func (m *model) run(n *modelNode, f func()) {
	defer func() {
		switch err := recover().(type) {
		case nil:
		case error:
			startAgain := errors.Is(err, stream.Unavailable) // a snapshot replaced a longer log; see DeleteRange
			if !startAgain && (n.disk.fuse != 0 || !errors.Is(err, errPower)) {
				m.fail("node %d: %v", n.id, err)
			}
			m.crash(n)
		default:
			panic(err)
		}
	}()
	f()
}

func (m *model) open(n *modelNode) {
	n.disk.fuse = -1
	mark, err := readMark("mark", modelMark{n.disk})
	if err != nil {
		m.fail("node %d does not start: %v", n.id, err)
		return
	}
	s := &store{path: "log", fatal: func(error) {}, bolt: modelBolt{n.disk}, mark: mark}
	if err := s.scan(); err != nil {
		m.fail("node %d does not start: %v", n.id, err)
		return
	}
	abortOn(s.startAfter(n.disk.snap.Index, n.disk.snap.Term))
	if l, ok := n.disk.log[n.disk.snap.Index]; ok && l.Term != n.disk.snap.Term {
		m.fail("node %d starts with entry %d of term %d, but its snapshot has term %d", n.id, l.Index, l.Term, n.disk.snap.Term)
	}
	term, err := s.GetUint64([]byte("CurrentTerm"))
	abortOn(err)
	n.store, n.life, n.leader, n.role, n.commit, n.term = s, n.life+1, -1, raft.Follower, n.disk.snap.Index, term
	m.say("%d starts in term %d, log %v", n.id, term, n.ends())
}

func (m *model) crash(n *modelNode) {
	kept := "and keeps its unsynced writes"
	if m.rnd.IntN(2) == 0 {
		kept = "by a power cut"
		n.disk.powerCut()
	}
	n.store = nil
	m.say("%d crashes %s", n.id, kept)
}

func (n *modelNode) ends() [2]uint64 {
	first, last, _ := n.store.bounds()
	return [2]uint64{first, last}
}

// last returns the index and term of the last entry, like raft's getLastEntry.
func (n *modelNode) last() (index, term uint64) {
	_, index, _ = n.store.bounds()
	if index <= n.disk.snap.Index {
		return n.disk.snap.Index, n.disk.snap.Term
	}
	term, _ = n.termOf(index)
	return index, term
}

func (n *modelNode) termOf(index uint64) (uint64, bool) {
	if index == 0 {
		return 0, true
	}
	if index == n.disk.snap.Index {
		return n.disk.snap.Term, true
	}
	return n.termInLog(index)
}

func (n *modelNode) termInLog(index uint64) (uint64, bool) {
	var l raft.Log
	if err := n.store.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
		return 0, false
	} else {
		abortOn(err)
	}
	return l.Term, true
}

func (m *model) setTerm(n *modelNode, term uint64) {
	abortOn(n.store.SetUint64([]byte("CurrentTerm"), term))
	n.term = term
	m.meanwhile(n)
}

func (m *model) persistVote(n *modelNode, term uint64, candidate int) {
	ballot := [2]uint64{term, uint64(n.id)}
	m.meant[ballot] = append(m.meant[ballot], candidate)
	abortOn(n.store.SetUint64([]byte("LastVoteTerm"), term))
	m.meanwhile(n)
	abortOn(n.store.Set([]byte("LastVoteCand"), []byte{byte(candidate)}))
	if had, ok := m.ballots[ballot]; ok && had != candidate {
		m.fail("%d votes for %d and %d in term %d", n.id, had, candidate, term)
	}
	m.ballots[ballot] = candidate
}

// meanwhile sometimes compacts the log, as raft does on another goroutine.
func (m *model) meanwhile(n *modelNode) {
	if m.rnd.IntN(4) == 0 {
		m.compact(n)
	}
}

func (m *model) compact(n *modelNode) {
	if n.commit > n.disk.snap.Index {
		if term, ok := n.termOf(n.commit); ok {
			m.say("%d takes the snapshot %d, log %v", n.id, n.commit, n.ends())
			n.disk.snap = raft.Log{Index: n.commit, Term: term}
			n.store.follows(n.commit, term)
		}
	}
	const trailing = 2
	if first, last, _ := n.store.bounds(); last > trailing && first <= min(n.disk.snap.Index, last-trailing) {
		abortOn(n.store.DeleteRange(first, min(n.disk.snap.Index, last-trailing)))
	}
}

// send queues a request. Its delivery queues the reply.
func (m *model) send(from, to *modelNode, log bool, ask func() (answer func())) {
	fromLife, toLife := from.life, to.life
	m.messages = append(m.messages, modelMessage{from.id, to.id, fromLife, toLife, log, func() {
		if answer := ask(); answer != nil {
			m.messages = append(m.messages, modelMessage{to.id, from.id, toLife, fromLife, false, answer})
		}
	}})
}

func (m *model) elect(n *modelNode) {
	if n.id >= m.voters {
		return
	}
	n.leader, n.role = -1, raft.Candidate
	transfer := m.rnd.IntN(4) == 0
	m.setTerm(n, n.term+1)
	term, votes := n.term, make(map[int]bool)
	n.votes = votes
	index, logTerm := n.last()
	m.say("%d asks for votes in term %d, its log ends at %d of term %d", n.id, term, index, logTerm)
	for _, other := range m.nodes[:m.voters] {
		if other == n {
			m.persistVote(n, term, n.id)
			votes[n.id] = true
			continue
		}
		m.send(n, other, false, func() func() {
			granted, now := m.requestVote(other, n.id, term, index, logTerm, transfer)
			return func() {
				switch {
				case n.role != raft.Candidate || n.term != term:
				case now > term:
					n.role = raft.Follower
					m.setTerm(n, now)
				case granted:
					votes[other.id] = true
					m.count(n)
				}
			}
		})
	}
	m.count(n)
}

func (m *model) requestVote(n *modelNode, candidate int, term, index, logTerm uint64, transfer bool) (granted bool, now uint64) {
	if n.leader >= 0 && n.leader != candidate && !transfer || term < n.term {
		return false, n.term
	}
	if term > n.term {
		n.role, n.leader = raft.Follower, -1
		m.setTerm(n, term)
	}
	votedIn, err := n.store.GetUint64([]byte("LastVoteTerm"))
	abortOn(err)
	votedFor, err := n.store.Get([]byte("LastVoteCand"))
	abortOn(err)
	if votedIn == term && votedFor != nil {
		if !slices.Contains(m.meant[[2]uint64{term, uint64(n.id)}], int(votedFor[0])) {
			m.fail("%d remembers a vote for %d in term %d that it never gave", n.id, votedFor[0], term)
		}
		m.say("%d has voted for %d in term %d, is asked by %d", n.id, votedFor, term, candidate)
		return bytes.Equal(votedFor, []byte{byte(candidate)}), n.term
	}
	if myIndex, myTerm := n.last(); myTerm > logTerm || myTerm == logTerm && myIndex > index {
		return false, n.term
	}
	m.persistVote(n, term, candidate)
	m.say("%d votes for %d in term %d", n.id, candidate, term)
	return true, n.term
}

func (m *model) count(n *modelNode) {
	if len(n.votes) <= m.voters/2 {
		return
	}
	if had, ok := m.leaders[n.term]; ok {
		m.fail("%d and %d lead in term %d", had, n.id, n.term)
	}
	m.leaders[n.term] = n.id
	m.elections++
	index, _ := n.last()
	m.say("%d leads in term %d", n.id, n.term)
	for i := range m.committed {
		if m.by[i] < n.term && uint64(i) > n.disk.snap.Index {
			if term, ok := n.termOf(uint64(i)); !ok || term != m.committed[i] {
				m.fail("%d leads in term %d without the committed entry %d of term %d", n.id, n.term, i, m.committed[i])
			}
		}
	}
	n.role, n.leader, n.start, n.votes, n.readers = raft.Leader, n.id, index+1, nil, nil
	n.next, n.match = slices.Repeat([]uint64{index + 1}, len(m.nodes)), make([]uint64, len(m.nodes))
	m.propose(n)
}

func (m *model) propose(n *modelNode) {
	if n.role != raft.Leader {
		return
	}
	index, _ := n.last()
	abortOn(n.store.StoreLog(&raft.Log{Index: index + 1, Term: n.term, Data: []byte{byte(n.id)}}))
	m.matched(n, n.id, index+1)
}

func (m *model) matched(n *modelNode, who int, index uint64) {
	n.match[who] = max(n.match[who], index)
	voters := slices.Sorted(slices.Values(n.match[:m.voters]))
	quorum := voters[(len(voters)-1)/2]
	if quorum <= n.commit || quorum < n.start {
		return
	}
	for i := n.commit + 1; i <= quorum; i++ {
		term, ok := n.termOf(i)
		switch {
		case !ok:
			m.fail("%d commits entry %d, which it does not have", n.id, i)
		case i < uint64(len(m.committed)):
			if m.committed[i] != term {
				m.fail("%d commits entry %d of term %d, which was committed with term %d", n.id, i, term, m.committed[i])
			}
		default:
			m.committed, m.by = append(m.committed, term), append(m.by, n.term)
		}
	}
	n.commit = quorum
}

// replicate sends a follower its missing entries, a snapshot, or a heartbeat.
func (m *model) replicate(n, to *modelNode) {
	if n.role != raft.Leader || to == n {
		return
	}
	term, commit, prev, reads := n.term, n.commit, n.next[to.id]-1, n.reads
	prevTerm, ok := n.termOf(prev)
	last, _ := n.last()
	var logs []*raft.Log
	for i := prev + 1; ok && i <= min(last, prev+3); i++ {
		var l raft.Log
		if ok = n.store.GetLog(i, &l) == nil; ok {
			logs = append(logs, &l)
		}
	}
	snap := n.disk.snap
	// Raft has one replication call per follower in flight, so drop the previous
	// call.
	m.messages = slices.DeleteFunc(m.messages, func(msg modelMessage) bool { return msg.log && msg.from == n.id && msg.to == to.id })
	m.send(n, to, true, func() func() {
		var success bool
		var now, hint uint64
		if ok {
			success, now, hint = m.appendEntries(to, n.id, term, prev, prevTerm, commit, logs)
		} else {
			success, now, hint = m.installSnapshot(to, n.id, term, snap)
		}
		return func() {
			switch {
			case n.role != raft.Leader || n.term != term:
			case now > term:
				n.role, n.leader = raft.Follower, -1
			case success:
				matched := snap.Index
				if ok {
					matched = prev + uint64(len(logs))
				}
				n.next[to.id] = matched + 1
				if !ok || len(logs) > 0 {
					m.matched(n, to.id, matched)
				}
				m.stillLeads(n, to.id, reads)
			default:
				n.next[to.id] = max(min(n.next[to.id]-1, hint+1), 1)
			}
		}
	})
}

func (m *model) appendEntries(n *modelNode, leader int, term, prev, prevTerm, commit uint64, logs []*raft.Log) (success bool, now, hint uint64) {
	last, lastTerm := n.last()
	if term < n.term {
		return false, n.term, last
	}
	if term > n.term || n.role != raft.Follower {
		n.role = raft.Follower
		m.setTerm(n, term)
	}
	n.leader = leader
	if prev > 0 {
		have, ok := lastTerm, true
		if prev != last {
			have, ok = n.termInLog(prev)
		}
		if !ok || have != prevTerm {
			return false, n.term, last
		}
	}
	for i, l := range logs {
		_, end, _ := n.store.bounds()
		if l.Index <= end {
			have, ok := n.termOf(l.Index)
			if !ok {
				return false, n.term, last
			}
			if have == l.Term {
				continue
			}
			abortOn(n.store.DeleteRange(l.Index, end))
		}
		var rest []*raft.Log
		for _, l := range logs[i:] {
			copied := *l
			rest = append(rest, &copied)
		}
		abortOn(n.store.StoreLogs(rest))
		break
	}
	last, _ = n.last()
	n.commit = max(n.commit, min(commit, last))
	return true, n.term, last
}

func (m *model) installSnapshot(n *modelNode, leader int, term uint64, snap raft.Log) (success bool, now, hint uint64) {
	last, _ := n.last()
	if term < n.term || snap.Index == 0 || snap.Index <= n.commit {
		return false, n.term, last
	}
	if term > n.term {
		n.role = raft.Follower
		m.setTerm(n, term)
	}
	m.say("%d installs the snapshot %d of %d, log %v", n.id, snap.Index, leader, n.ends())
	n.leader, n.disk.snap, n.commit = leader, snap, snap.Index
	n.store.follows(snap.Index, snap.Term)
	first, last, _ := n.store.bounds()
	abortOn(n.store.DeleteRange(first, last))
	return true, n.term, snap.Index
}

// read begins a consistent read, which stillLeads checks once a majority has
// replied.
func (m *model) read(n *modelNode) {
	if n.role != raft.Leader || n.commit < n.start {
		return
	}
	n.reads++
	n.readers, n.readFrom, n.readWants = map[int]bool{n.id: true}, n.commit, uint64(len(m.committed)-1)
}

func (m *model) stillLeads(n *modelNode, who, reads int) {
	if n.readers == nil || reads != n.reads || who >= m.voters {
		return
	}
	if n.readers[who] = true; len(n.readers) > m.voters/2 {
		if n.readFrom < n.readWants {
			m.fail("%d answers a read with index %d, but %d was committed", n.id, n.readFrom, n.readWants)
		}
		n.readers = nil
	}
}

func (m *model) step() {
	n := m.nodes[m.rnd.IntN(len(m.nodes))]
	if n.store == nil {
		if m.rnd.IntN(3) == 0 {
			m.open(n)
		}
		return
	}
	switch k := m.rnd.IntN(1000); {
	case k < 600:
		if len(m.messages) == 0 {
			return
		}
		i := m.rnd.IntN(min(len(m.messages), 8)) // most messages arrive roughly in order
		if m.rnd.IntN(20) == 0 {
			i = m.rnd.IntN(len(m.messages))
		}
		msg := m.messages[i]
		m.messages = slices.Delete(m.messages, i, i+1)
		to := m.nodes[msg.to]
		if to.store != nil && to.life == msg.toLife && m.nodes[msg.from].life == msg.fromLife && m.rnd.IntN(20) > 0 {
			m.run(to, msg.handle)
		}
	case k < 600+m.unrest:
		m.run(n, func() { m.elect(n) })
	case k < 600+2*m.unrest:
		m.crash(n)
	case k < 600+4*m.unrest:
		n.disk.fuse = m.rnd.IntN(6)
	case k < 750:
		m.run(n, func() { m.propose(n) })
	case k < 800:
		m.run(n, func() { m.compact(n) })
	case k < 850:
		m.read(n)
	default:
		for _, to := range m.nodes {
			m.run(n, func() { m.replicate(n, to) })
		}
	}
}

// runModel runs the model and returns the first violation, or "".
func runModel(m *model, steps int) string {
	for i := 0; i < steps && m.broken == ""; i++ {
		m.step()
	}
	return m.broken
}

const modelSteps = 1000

func TestStoreKeepsRaftsPromises(t *testing.T) {
	runs := uint64(1000)
	if form.Long() {
		runs = 20_000
	}
	elections, commits := 0, 0
	for seed := range runs {
		m := newModel(seed, 3+2*int(seed%2), int(seed%3)/2)
		if broken := runModel(m, modelSteps); broken != "" {
			for _, line := range m.trace {
				t.Log(line)
			}
			t.Fatalf("seed %d: %s", seed, broken)
		}
		elections += m.elections
		commits += len(m.committed) - 1
	}
	t.Logf("%d elections, %d commits", elections, commits)
	if elections == 0 || commits == 0 {
		t.Error("the model did nothing")
	}
}

// TestModelNoticesForgottenVotes checks that the model fails if the mark is never synced.
func TestModelNoticesForgottenVotes(t *testing.T) {
	for seed := range uint64(2000) {
		m := newModel(seed, 3, 0)
		for _, n := range m.nodes {
			n.disk.lazyVote = true
		}
		if runModel(m, modelSteps) != "" {
			return
		}
	}
	t.Error("no run failed")
}

// TestMarkIsDurableOnceRead simulates a kill between writing a page and syncing it. If the next
// process reads that page, the page must survive a power loss.
func TestMarkIsDurableOnceRead(t *testing.T) {
	d := newModelDisk(rand.New(rand.NewPCG(1, 1)))
	m, err := readMark("mark", modelMark{d})
	must(t, err)
	d.fuse = 2 // crash in the sync, after both writes
	if err := m.set(marks{}, values{[]byte("term")}); !errors.Is(err, errPower) {
		t.Fatal(err)
	}
	d.fuse = -1
	if m, err = readMark("mark", modelMark{d}); err != nil || string(m.values[0]) != "term" {
		t.Fatalf("%q, %v", m.values[0], err)
	}
	d.seen = bytes.Clone(d.safe)
	if m, err = readMark("mark", modelMark{d}); err != nil || string(m.values[0]) != "term" {
		t.Errorf("after a power cut: %q, %v", m.values[0], err)
	}
}
