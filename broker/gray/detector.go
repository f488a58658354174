// Package gray detects gray failures: brokers that run, but are far slower than their peers. DESIGN.md has the rules.
//
// A wrong finding costs a replica's place in the in-sync set or a move of leaderships, and never a record.
package gray

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// retrial is the pause after probes have cleared a suspect. It keeps probes a small share of the traffic under overload.
	retrial = 5 * time.Second
	// roomFactor is how many times this node's traffic a path must carry to count as better.
	roomFactor = 3
	// echoTraffic sizes an echo: it has the bytes that this node sends in this time.
	echoTraffic = 20 * time.Millisecond
)

// Network runs probes.
type Network interface {
	// Measure times the path between two brokers.
	Measure(ctx context.Context, from, to stream.NodeID, bytes int64) (*pb.PathTimes, error)
	// Suspect asks a broker to compare its link with the path between two others, unless peers is empty. It reports
	// whether the broker has already found its link slow.
	Suspect(ctx context.Context, node stream.NodeID, peers [2]stream.NodeID) bool
}

// Config connects a Detector with its broker.
type Config struct {
	Node    stream.NodeID
	Network Network
	Sent    func() float64        // bytes per second that this node sends
	Lag     func() time.Duration  // this process's scheduling delay
	Resign  func(context.Context) // gives the raft leadership away, if this node has it
	Logger  *slog.Logger
}

// A Detector finds the slow followers of this node's leaders, and whether this node's own link is slow. It finds nothing
// unless Run runs. Its methods may be called concurrently.
type Detector struct {
	cfg      Config
	accusals chan [2]stream.NodeID // capacity 1; the peers with which to compare this node's link
	findings atomic.Int64
	slow     atomic.Pointer[map[stream.NodeID]*pb.SlowBroker] // never nil; the map never changes

	mu        sync.Mutex // guards followers, and serializes the changes of slow
	followers map[stream.NodeID]*Follower
}

// New returns a detector that has found nothing.
func New() *Detector {
	d := &Detector{accusals: make(chan [2]stream.NodeID, 1), followers: make(map[stream.NodeID]*Follower)}
	d.slow.Store(&map[stream.NodeID]*pb.SlowBroker{})
	return d
}

// Follower returns the collector of a node's waits.
func (d *Detector) Follower(node stream.NodeID) *Follower {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.followers[node] == nil {
		d.followers[node] = new(Follower)
	}
	return d.followers[node]
}

// IsSlow reports whether a node, which may be this one, is far slower than its peers. It takes no lock.
func (d *Detector) IsSlow(node stream.NodeID) bool { return (*d.slow.Load())[node] != nil }

// Slow returns the present findings.
func (d *Detector) Slow() []*pb.SlowBroker { return slices.Collect(maps.Values(*d.slow.Load())) }

// Findings returns how often the detector has found a broker slow.
func (d *Detector) Findings() int64 { return d.findings.Load() }

// Accuse asks for a comparison of this node's link with the path between two peers.
func (d *Detector) Accuse(peers [2]stream.NodeID) {
	select {
	case d.accusals <- peers:
	default:
	}
}

// Run examines the waits once a second, until ctx ends.
func (d *Detector) Run(ctx context.Context, cfg Config) {
	d.cfg = cfg
	suspects := make(chan suspect) // a trial in progress makes the next one wait
	var trials sync.WaitGroup
	defer trials.Wait()
	trials.Go(func() { d.tryFollowers(ctx, suspects) })
	trials.Go(func() { d.tryOwnLink(ctx) })
	for wait.For(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second))) == nil {
		all := d.endSecond()
		d.reviewFollowers(all, suspects)
		if peers, ok := slowToTwo(all); ok {
			d.Accuse(peers)
		}
	}
}

func (d *Detector) endSecond() map[stream.NodeID]waits {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make(map[stream.NodeID]waits, len(d.followers))
	for node, f := range d.followers {
		all[node] = f.endSecond()
	}
	return all
}

// set stores the finding about a node, or with nil ends it.
func (d *Detector) set(node stream.NodeID, finding *pb.SlowBroker) {
	d.mu.Lock()
	defer d.mu.Unlock()
	slow := maps.Clone(*d.slow.Load())
	switch {
	case finding == nil:
		d.cfg.Logger.Info("a broker is no longer slower than its peers", "broker", node)
	case slow[node] == nil:
		d.findings.Add(1)
		d.cfg.Logger.Warn("a broker is far slower than its peers, so puts avoid it", "broker", node,
			"took", time.Duration(finding.TookNs), "peers", finding.Peers, "peers_took", time.Duration(finding.PeersTookNs))
	}
	slow[node] = finding
	if finding == nil {
		delete(slow, node)
	}
	d.slow.Store(&slow)
}

// traffic is what this node sends, in bytes per second.
type traffic float64

func (t traffic) echoBytes() int64 { return int64(float64(t) * echoTraffic.Seconds()) }

// fitsIn reports whether a path could carry far more. Otherwise all links are about as busy, and no broker is to blame.
func (t traffic) fitsIn(path *pb.PathTimes) bool { return path.BytesPerSecond > roomFactor*float64(t) }
