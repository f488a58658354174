// Package gray detects gray failures: brokers that run, but are far slower than their peers.
// Such a broker still sends heartbeats and makes progress, so no timeout detects it.
//
// Each broker's Detector compares disks, followers and links with their peers, and reports its findings with the
// heartbeats. The Raft leader's Judge turns the findings into one verdict for each broker. Only verdicts have effects:
// shard leaders treat a slow broker's replicas as stalled, and the controller moves leaderships away from it. A verdict ends
// after a cool-down without findings, or when the broker restarts or is fenced.
//
// A wrong verdict costs a replica's place in the in-sync set or a move of leaderships, and never a record.
//
// A probe measures the network path between two brokers by sending data that the other side echoes. A trial is the use of
// probes to confirm a suspicion. "Far slower" always means netpath.IsFarSlower.
package gray

import (
	"context"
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
	// recheckPause is the pause after probes have cleared a suspect. It keeps probes a small share of the traffic under overload.
	recheckPause = 5 * time.Second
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
	Node     stream.NodeID
	Network  Network
	Sent     func() float64       // bytes per second that this node sends
	Lag      func() time.Duration // this process's scheduling delay
	Disk     Disk
	Verdicts func() *pb.SlowVerdicts
}

// A Detector collects this node's evidence for the Judge: its slow followers, whether its own link is slow, and the latency of
// its disk. It finds nothing unless Run runs. Its methods may be called concurrently.
type Detector struct {
	cfg        Config
	linkChecks chan [2]stream.NodeID // capacity 1; the peers with which to compare this node's link
	disk       atomic.Pointer[pb.DiskLatency]
	written    int64                                            // Disk.Written at the last measurement; owned by Run
	slow       atomic.Pointer[map[stream.NodeID]*pb.SlowBroker] // never nil; the map never changes

	mu        sync.Mutex // guards followers, and serializes the changes of slow
	followers map[stream.NodeID]*Follower
}

// New returns a detector that has found nothing.
func New() *Detector {
	d := &Detector{linkChecks: make(chan [2]stream.NodeID, 1), followers: make(map[stream.NodeID]*Follower)}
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

// hasFinding reports whether this node finds a follower, or its own link, slow.
func (d *Detector) hasFinding(node stream.NodeID) bool { return (*d.slow.Load())[node] != nil }

// Findings returns the current findings about followers and this node's link.
func (d *Detector) Findings() []*pb.SlowBroker { return slices.Collect(maps.Values(*d.slow.Load())) }

// Evidence returns what this node's heartbeats report. It takes no lock.
func (d *Detector) Evidence() *pb.SlowEvidence {
	evidence := &pb.SlowEvidence{Disk: d.disk.Load()}
	for _, finding := range *d.slow.Load() {
		if finding.Signal == pb.SlowSignal_SLOW_SIGNAL_LINK {
			evidence.Link = finding
		} else {
			evidence.Followers = append(evidence.Followers, finding)
		}
	}
	return evidence
}

// RequestLinkCheck asks for a comparison of this node's link with the path between two peers.
func (d *Detector) RequestLinkCheck(peers [2]stream.NodeID) {
	select {
	case d.linkChecks <- peers:
	default:
	}
}

// Run examines the disk and the waits once a second, until ctx ends.
func (d *Detector) Run(ctx context.Context, cfg Config) {
	d.cfg = cfg
	suspects := make(chan suspect) // a trial in progress makes the next one wait
	var trials sync.WaitGroup
	defer trials.Wait()
	trials.Go(func() { d.checkFollowers(ctx, suspects) })
	trials.Go(func() { d.checkOwnLink(ctx) })
	for wait.For(ctx, untilNextSecond()) == nil {
		d.measureDisk()
		all := d.endSecond()
		d.reviewFollowers(all, suspects)
		if peers, ok := slowToTwo(all); ok {
			d.RequestLinkCheck(peers)
		}
	}
}

func untilNextSecond() time.Duration {
	return time.Until(time.Now().Truncate(time.Second).Add(time.Second))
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
