// Package raftfsm replicates the commands that change the cluster's metadata. It
// runs hashicorp/raft with a log and snapshots that detect and report damage
// (I13, I14).
//
// Package metadata defines the state and the effect of each command.
//
// The mark is a file that records how far the log has durably advanced (mark.go). The stable values are raft's current term and
// last vote. A muted node has closed its raft connections, so that its peers take it for dead (stall.go). Labels such as (I13)
// name the invariant that a rule upholds.
package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/durable"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type Config struct {
	Dir    string // raft's directory; Open creates it if necessary
	NodeID string
	DiskID string // UUID of the disk; its first 8 characters are part of the raft server's id (I18)

	// Bootstrap and Founders apply only if the node has no raft state. Bootstrap
	// forms a cluster of this node alone. Founders forms a cluster of the listed
	// voters, which must include this node. If neither is set, the node waits
	// until a leader adds it.
	Bootstrap bool
	Founders  []Server
	// LoneVoter silences raft's warnings, because a single node holds an election
	// at every start.
	LoneVoter bool
	// Ephemeral means that no later process reads Dir, so the log is not synced. It needs LoneVoter.
	Ephemeral bool

	// Listener accepts connections from raft peers. The node owns Listener and closes it, even if
	// Open fails. Without a Listener, the node has no peers.
	Listener  net.Listener
	Advertise string // host:port that peers dial; defaults to Listener's address
	// Dial connects to a peer. If Dial is nil, the node uses plain TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// AddressOf, if set, returns a server's current address, which overrides the address in raft's
	// log. AddressOf must not block.
	AddressOf func(serverID string) (addr string, ok bool)

	Logger *slog.Logger // may be nil
	// OnFatal runs once if the node cannot continue, for example after a failed
	// write, a bad checksum or an unknown command. The process must then exit.
	// OnFatal runs on a raft goroutine and must not wait for the node.
	OnFatal func(error)
	// OnSync, if set, gets the duration of each sync of the mark, which follows each write to raft's
	// log. OnSync must not block.
	OnSync func(time.Duration)
	// SyncTolerance, if set, returns for how long other load on the disk can delay a sync. It must not block.
	SyncTolerance func() time.Duration
	// Spend, if set, runs the writes to the log and the snapshots.
	Spend Spender
	// Replace renames a file over the log's file. It defaults to os.Rename.
	Replace func(from, to string) error

	onStore  func(*store) // lets tests inject disk faults
	logBytes int          // command bytes between snapshots; defaults to defaultLogBytes
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.SyncTolerance == nil {
		c.SyncTolerance = func() time.Duration { return 0 }
	}
	if c.Replace == nil {
		c.Replace = os.Rename
	}
	if c.logBytes == 0 {
		c.logBytes = defaultLogBytes
	}
	return c
}

// Validate reports every mistake in the configuration.
func (c Config) Validate() error {
	var errs []error
	if c.Dir == "" {
		errs = append(errs, errors.New("no Dir"))
	}
	if c.NodeID == "" {
		errs = append(errs, errors.New("no NodeID"))
	}
	if len(c.DiskID) < 8 {
		errs = append(errs, fmt.Errorf("DiskID %q is shorter than 8 characters", c.DiskID))
	}
	if c.Ephemeral && !c.LoneVoter {
		errs = append(errs, errors.New("only a LoneVoter may be Ephemeral"))
	}
	if c.OnFatal == nil {
		errs = append(errs, errors.New("no OnFatal"))
	}
	if len(c.Founders) > 0 && len(c.DiskID) >= 8 && !slices.ContainsFunc(c.Founders, func(s Server) bool { return s.ID == string(c.serverID()) }) {
		errs = append(errs, fmt.Errorf("this server, %s, is not one of its Founders", c.serverID()))
	}
	if len(c.Founders) > 1 && c.Listener == nil {
		errs = append(errs, errors.New("no Listener, but other Founders"))
	}
	if err := errors.Join(errs...); err != nil {
		return stream.Errorf(stream.Invalid, "raftfsm.Open", "%w", err)
	}
	return nil
}

const (
	trailingLogs      = 1024
	snapshotThreshold = 4096 // entries
	maxProposals      = 256  // concurrent proposals; further callers wait
	notReady          = "raft leader is not ready yet"
)

func (c Config) raftConfig(notify chan<- bool) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = c.serverID()
	r.NotifyCh = notify
	r.Logger = newHclog(c.Logger, c.LoneVoter)
	r.TrailingLogs, r.SnapshotThreshold = trailingLogs, snapshotThreshold
	r.SnapshotInterval = 30 * time.Second
	r.HeartbeatTimeout, r.ElectionTimeout, r.LeaderLeaseTimeout = raftTimeout, raftTimeout, leaderLease
	r.CommitTimeout = commitTimeout
	r.ShutdownOnRemove = false // a node that was removed may be added again
	r.NoLegacyTelemetry = true
	return r
}

func (c Config) serverID() raft.ServerID { return raft.ServerID(ServerID(c.NodeID, c.DiskID)) }

// Node is a member of the metadata's raft cluster, with its copy of the state.
type Node struct {
	id    raft.ServerID
	fsm   *fsm
	raft  *raft.Raft
	store *store
	snaps *snapStore
	layer *layer     // nil without peers
	trans *transport // nil without peers

	reloading sync.Mutex // held while raft's settings change
	failure   *failure
	role      *latest[role]
	reads     chan chan readResult // requests for readLoop
	proposals chan struct{}        // holds one token per proposal in flight
	nudges    chan struct{}        // wakes nudgeLoop
	suspects  chan struct{}        // wakes suspectLoop
	closing   sync.Mutex           // prevents start from racing with the closing of done
	done      chan struct{}        // closed when Close begins
	stopped   chan struct{}        // closed when raft has stopped
	close     func() error         // runs shutdown once
	calls     sync.WaitGroup       // goroutines that Close waits for before it stops raft
	wg        sync.WaitGroup       // goroutines that Close waits for after it stops raft
}

// role is the node's view of the raft leadership.
type role struct {
	leading    bool   // this node leads
	generation uint64 // number of times that this node has become leader
	ready      bool   // this leader has applied all entries of earlier terms
	known      bool   // another node leads
}

// Open starts the node. It fails with Kind Corrupt if the log or a snapshot is damaged.
func Open(cfg Config) (_ *Node, err error) {
	defer func() {
		if err != nil && cfg.Listener != nil {
			_ = cfg.Listener.Close()
		}
	}()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	f := &failure{cfg: cfg, failed: make(chan struct{})}
	if err := makeDir(cfg.Dir); err != nil {
		return nil, err
	}
	if err := durable.SyncDir(filepath.Dir(cfg.Dir)); err != nil {
		return nil, err
	}
	snaps, err := openSnapStore(filepath.Join(cfg.Dir, "snapshots"), f.tell)
	if err != nil {
		return nil, err
	}
	snaps.spend = cfg.Spend
	logs, err := openStoreWith(cfg, f.tell)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, logs.Close())
		}
	}()
	logs.onSync = cfg.OnSync
	if cfg.onStore != nil {
		cfg.onStore(logs)
	}
	if err := joinUp(logs, snaps); err != nil {
		return nil, err
	}
	var peers *layer
	var network *transport
	var trans raft.Transport
	if cfg.Listener == nil {
		_, trans = raft.NewInmemTransport(raft.ServerAddress(cfg.serverID()))
	} else {
		peers = newLayer(cfg)
		network = newTransport(cfg, peers)
		trans = network
		defer func() {
			if err != nil {
				err = errors.Join(err, network.Close())
			}
		}()
	}
	notify := make(chan bool)
	conf := cfg.raftConfig(notify)
	if members := cfg.founding(trans.LocalAddr()); len(members) > 0 {
		if err := bootstrap(conf, logs, snaps, trans, members); err != nil {
			return nil, err
		}
	}
	n := &Node{
		id: conf.LocalID, fsm: newFSM(f.tell, cfg.logBytes), store: logs, snaps: snaps, layer: peers, trans: network, failure: f,
		role:      newLatest(role{}),
		reads:     make(chan chan readResult, 128),
		proposals: make(chan struct{}, maxProposals),
		nudges:    make(chan struct{}, 1),
		suspects:  make(chan struct{}, 1),
		done:      make(chan struct{}),
		stopped:   make(chan struct{}),
	}
	n.close = sync.OnceValue(n.shutdown)
	if n.raft, err = raft.NewRaft(conf, n.fsm, logs, logs, snaps, trans); err != nil {
		return nil, err
	}
	n.fsm.started.Store(true)
	if network != nil {
		network.logs = logs
		network.raft.Store(n.raft)
	}
	f.watch(n.raft)
	n.wg.Go(func() { n.roleLoop(notify) })
	n.start(n.readLoop)
	n.start(n.nudgeLoop)
	n.start(n.suspectLoop)
	n.start(n.compactLoop)
	if !cfg.Ephemeral {
		n.start(n.eraseLoop)
	}
	if peers != nil {
		n.wg.Go(n.stallLoop)
	}
	n.electNow(cfg.Founders)
	return n, nil
}

// failure stops raft at the first fatal error. The node then stops using its
// disk, and the other voters can elect a leader (I15).
type failure struct {
	cfg    Config
	failed chan struct{} // closed at the first error

	mu   sync.Mutex
	err  error
	raft *raft.Raft  // nil until raft starts
	stop raft.Future // result of the first Shutdown; later calls return futures that do not wait
}

// tell reports a fatal error. Only the first call has an effect.
func (f *failure) tell(err error) {
	f.mu.Lock()
	first := f.err == nil
	if first {
		f.err = err
		close(f.failed)
		f.stopLocked()
	}
	f.mu.Unlock()
	if first {
		f.cfg.Logger.Error("raft has stopped after a fatal error", "error", err)
		f.cfg.OnFatal(err)
	}
}

// watch sets the raft to stop, and stops it at once if an error came during its start.
func (f *failure) watch(r *raft.Raft) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.raft = r
	f.stopLocked()
}

// stopLocked begins raft's shutdown after an error. It must not wait, because it
// may run on a raft goroutine.
func (f *failure) stopLocked() {
	if f.err != nil && f.raft != nil && f.stop == nil {
		f.stop = f.raft.Shutdown()
	}
}

// shutdown stops raft and waits for it.
func (f *failure) shutdown() error {
	f.mu.Lock()
	if f.stop == nil {
		f.stop = f.raft.Shutdown()
	}
	stop := f.stop
	f.mu.Unlock()
	return stop.Error()
}

// joinUp reconciles the log with the newest snapshot, and makes snaps report later snapshots to
// logs.
func joinUp(logs *store, snaps *snapStore) error {
	list, err := snaps.List()
	if err != nil {
		return err
	}
	snaps.saved = logs.follows
	if len(list) == 0 {
		return logs.startAfter(0, 0)
	}
	return logs.startAfter(list[0].Index, list[0].Term)
}

// founding returns the servers of the cluster that this node should form, if
// any.
func (c Config) founding(self raft.ServerAddress) []raft.Server {
	if c.Bootstrap {
		return []raft.Server{{ID: c.serverID(), Address: self}}
	}
	var members []raft.Server
	for _, s := range c.Founders {
		id := raft.ServerID(s.ID)
		members = append(members, raft.Server{ID: id, Address: peerAddress(id, s.Addr)})
	}
	return members
}

// bootstrap forms the cluster if the node has no raft state. It also repeats a
// bootstrap that crashed after writing only the term.
func bootstrap(conf *raft.Config, logs *store, snaps *snapStore, trans raft.Transport, members []raft.Server) error {
	list, err := snaps.List()
	if err != nil {
		return err
	}
	_, last, _ := logs.bounds()
	if last > 0 || len(list) > 0 {
		return nil
	}
	term, err := logs.GetUint64([]byte(stableKeys[currentTerm]))
	if err != nil {
		return err
	}
	// BootstrapCluster writes term 1 and then the first entry. It refuses a store that has a term, so reset a term 1 without an
	// entry.
	if term > 1 {
		return corrupt(logs.path, "it has no entry, but is in term %d", term)
	}
	if term == 1 {
		if err := logs.SetUint64([]byte(stableKeys[currentTerm]), 0); err != nil {
			return err
		}
	}
	return raft.BootstrapCluster(conf, logs, logs, snaps, trans, raft.Configuration{Servers: members})
}

// State returns the node's copy of the metadata, which may be behind the leader's.
func (n *Node) State() *metadata.State {
	s, _ := n.fsm.state.load()
	return s
}

// Watch returns the state and a channel that closes when the state changes.
func (n *Node) Watch() (*metadata.State, <-chan struct{}) { return n.fsm.state.load() }

// IsLeader reports whether this node is the raft leader and has applied all
// entries of earlier terms.
func (n *Node) IsLeader() bool {
	r, _ := n.role.load()
	return r.leading && r.ready
}

// LeaderChanged returns a channel that closes when the result of Leader or IsLeader may have changed.
func (n *Node) LeaderChanged() <-chan struct{} {
	_, changed := n.role.load()
	return changed
}

// WaitLeader waits until another node leads or IsLeader is true. It fails with
// Kind Unavailable if the context ends or the node closes first.
func (n *Node) WaitLeader(ctx context.Context) error {
	for {
		r, changed := n.role.load()
		if (r.leading && r.ready) || (!r.leading && r.known) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return stream.Errorf(stream.Unavailable, "raftfsm.WaitLeader", "no raft leader: %w", context.Cause(ctx))
		case <-n.done:
			return errClosed("raftfsm.WaitLeader")
		}
	}
}

// roleLoop updates n.role until raft stops. It must never wait for raft, because
// raft blocks while it sends on notify.
func (n *Node) roleLoop(notify <-chan bool) {
	observed := make(chan raft.Observation, 1)
	observer := raft.NewObserver(observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	n.raft.RegisterObserver(observer)
	defer n.raft.DeregisterObserver(observer)
	known := func() bool {
		_, id := n.raft.LeaderWithID()
		return id != "" && id != n.id
	}
	noteLeader := func(r role) role {
		r.known = known()
		return r
	}
	n.role.update(noteLeader) // the observer misses a leader that raft found before RegisterObserver
	for {
		select {
		case leading := <-notify:
			var generation uint64
			n.role.update(func(r role) role {
				r = role{leading: leading, generation: r.generation, known: known()}
				if leading {
					r.generation++
				}
				generation = r.generation
				return r
			})
			if leading {
				n.start(func() { n.becomeReady(generation) })
			}
		case <-observed:
			n.role.update(noteLeader)
		case <-n.stopped:
			return
		}
	}
}

// becomeReady waits until a new leader has applied all entries of earlier terms, and then sets
// role.ready.
//
// Raft refuses entries while a transfer of this node's previous leadership still
// calls the successor. A transfer that outlasts that call's timeouts is stuck.
func (n *Node) becomeReady(generation uint64) {
	err := n.barrier()
	for waited := time.Duration(0); errors.Is(err, raft.ErrLeadershipTransferInProgress); waited += callAgain {
		if waited > dialTimeout+helloTimeout+rpcTimeout {
			n.failure.tell(stream.Errorf(stream.Internal, "raftfsm", "%w", errStuck))
			return
		}
		select {
		case <-time.After(callAgain):
		case <-n.done:
			return
		}
		err = n.barrier()
	}
	if err != nil {
		return // the node has lost the leadership or is closing
	}
	n.role.update(func(r role) role {
		if r.leading && r.generation == generation {
			r.ready = true
		}
		return r
	})
	n.nudge() // the barrier may have committed commands of earlier terms
	n.noteOwnAddress()
}

// Propose commits a command and returns its result. If the metadata refuses the
// command, the result holds the refusal and the error is nil. Kinds NotLeader
// and Unavailable mean that the command will never be applied. Kind Timeout
// means that the outcome is unknown.
func (n *Node) Propose(ctx context.Context, c *pb.Command) (*pb.CommandResult, error) {
	const op = "raftfsm.Propose"
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return nil, stream.Errorf(stream.Invalid, op, "%w", err)
	}
	if _, err := metadata.DecodeCommand(data); err != nil {
		return nil, stream.Errorf(stream.Invalid, op, "%w", err)
	}
	select {
	case n.proposals <- struct{}{}:
	case <-ctx.Done():
		return nil, stream.Errorf(stream.Unavailable, op, "not proposed: %w", context.Cause(ctx))
	case <-n.done:
		return nil, errClosed(op)
	}
	wait := timeLeft(ctx)
	type answer struct {
		result *pb.CommandResult
		err    error
	}
	answered := make(chan answer, 1)
	// A raft future cannot be cancelled, so wait for it in a goroutine.
	if !n.start(func() {
		defer func() { <-n.proposals }()
		future := n.raft.Apply(data, wait)
		if err := n.await(future); err != nil {
			answered <- answer{err: applyError(op, err)}
			return
		}
		switch r := future.Response().(type) {
		case *pb.CommandResult:
			answered <- answer{result: r}
			n.nudge()
		case error:
			answered <- answer{err: stream.Errorf(stream.Internal, op, "%w", r)}
		default:
			answered <- answer{err: stream.Errorf(stream.Internal, op, "raft responded with %T", r)}
		}
	}) {
		<-n.proposals
		return nil, errClosed(op)
	}
	select {
	case a := <-answered:
		return a.result, a.err
	case <-ctx.Done():
		return nil, stream.Errorf(stream.Timeout, op, "the outcome is unknown: %w", context.Cause(ctx))
	}
}

// start runs f in a goroutine that Close waits for. It returns false if the node
// is closed.
func (n *Node) start(f func()) bool {
	n.closing.Lock()
	defer n.closing.Unlock()
	select {
	case <-n.done:
		return false
	default:
		n.calls.Go(f)
		return true
	}
}

// await waits for a future, or until raft stops. Raft never completes the futures that are queued
// when it stops, so await leaks a goroutine for each of them. Close drains the calls first, unless
// the node has failed.
func (n *Node) await(f raft.Future) error {
	answered := make(chan error, 1)
	go func() { answered <- f.Error() }()
	select {
	case err := <-answered:
		return err
	case <-n.stopped:
	}
	select {
	case err := <-answered:
		return err
	default:
		return raft.ErrRaftShutdown
	}
}

// applyError adds a Kind to a raft error. The Kind is Timeout if the entry may
// have reached another node's log.
func applyError(op string, err error) error {
	kind := stream.Timeout
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		kind = stream.NotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		kind = stream.Unavailable
	}
	return stream.Errorf(kind, op, "%w", err)
}

func errClosed(op string) error {
	return stream.Errorf(stream.Unavailable, op, "the raft node is closed")
}

// Close waits for the proposals in flight, stops the node, and waits for its
// goroutines.
func (n *Node) Close() error { return n.close() }

func (n *Node) shutdown() error {
	n.closing.Lock()
	close(n.done)
	n.closing.Unlock()
	// Keep raft running until it has answered all pending calls.
	drained := make(chan struct{})
	n.wg.Go(func() {
		n.calls.Wait()
		close(drained)
	})
	select {
	case <-drained:
	case <-n.failure.failed:
	}
	if n.layer != nil {
		n.layer.mute(true) // otherwise raft's shutdown waits for unresponsive peers
	}
	err := n.failure.shutdown()
	close(n.stopped)
	n.wg.Wait()
	return errors.Join(err, n.store.Close())
}
