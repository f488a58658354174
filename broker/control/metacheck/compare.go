// Package metacheck finds out whether a broker's metadata differs from that of raft's voters (I26).
package metacheck

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/membership/link"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

const (
	// digestTimeout limits how long a voter may take to reach an index and to compute its digest.
	digestTimeout = 5 * time.Second
	// comparePause is the shortest time between two comparisons, and between two attempts to hand over
	// the raft leadership.
	comparePause = time.Second
)

// Comparer compares this node's metadata with that of raft's voters, at the same index (I26). Raft
// promises equal metadata, so a difference is a defect of the program or of a machine.
type Comparer struct {
	meta    *raftfsm.Node
	control *link.Control
	// release names the program. Another release may encode the same metadata differently.
	release string
	logger  *slog.Logger
	result  atomic.Pointer[pb.MetadataCheck]
}

// NewComparer returns the Comparer of a node that runs a version of the program.
func NewComparer(meta *raftfsm.Node, control *link.Control, version string, logger *slog.Logger) *Comparer {
	c := &Comparer{meta: meta, control: control, release: fmt.Sprintf("%s, level %d", version, metadata.FeatureLevel), logger: logger}
	c.result.Store(&pb.MetadataCheck{})
	return c
}

// Release returns the name with which this node asks for digests.
func (c *Comparer) Release() string { return c.release }

// Last returns the result of the last comparison. It returns nil for a lone node, which has no comparer.
func (c *Comparer) Last() *pb.MetadataCheck {
	if c == nil {
		return nil
	}
	return c.result.Load()
}

// Run compares each new sample until ctx ends. If this node is outvoted, Run calls distrust, which
// must end the node's beats and its controller. The raft leader then fences the node, its read lease
// ends, and gateways watch another broker. That lasts as long as the process.
func (c *Comparer) Run(ctx context.Context, distrust func()) {
	defer distrust()
	for {
		samples, next := c.meta.Samples()
		if len(samples) > 0 {
			c.compare(ctx, samples[len(samples)-1])
		}
		if c.Last().Outvoted {
			break
		}
		_ = wait.For(ctx, comparePause)
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
	distrust()
	c.refuseLeadership(ctx)
}

// compare asks the voters for their digests of a sample, and stores the result. If too few voters have
// a digest, the previous result stays.
func (c *Comparer) compare(ctx context.Context, sample *raftfsm.Sample) {
	ctx, cancel := context.WithTimeout(ctx, digestTimeout)
	defer cancel()
	var nodes []string // a node has two voters while raft replaces the voter of its previous disk
	for _, s := range c.meta.Servers() {
		if s.Voter && !slices.Contains(nodes, s.NodeID) {
			nodes = append(nodes, s.NodeID)
		}
	}
	slices.Sort(nodes)
	digests := make([][]byte, len(nodes))
	parallel.Each(nodes, len(nodes), func(i int, node string) { digests[i] = c.ask(ctx, node, sample) })
	result := judgeDigests(sample.Digest(), nodes, digests)
	if result == nil {
		return
	}
	result.Index = sample.Index
	before := c.result.Swap(result)
	beginsToDiffer := len(result.DiffersFrom) > 0 && len(before.DiffersFrom) == 0
	if result.Outvoted || beginsToDiffer {
		c.logger.Error("this node's metadata differs from that of other brokers; run `shardstream cluster status`",
			"index", result.Index, "brokers", result.DiffersFrom, "outvoted", result.Outvoted)
	}
}

// ask returns a node's digest of the sample's index, or nil if the node has none or does not answer.
func (c *Comparer) ask(ctx context.Context, node string, sample *raftfsm.Sample) []byte {
	if node == c.control.Node {
		return sample.Digest()
	}
	conn, err := c.control.Conns.To(ctx, node, c.control.Address(node))
	if err != nil {
		return nil
	}
	answer, _ := pb.NewControllerClient(conn).Digest(ctx, &pb.DigestRequest{ClusterId: c.control.ClusterID(), Index: sample.Index, Release: c.release})
	return answer.GetDigest()
}

// judgeDigests compares a node's own digest with those of all voters, of which some are unknown. The
// digest of a majority is the cluster's, so only a minority of the voters can be outvoted. It returns
// nil if no digest differs, and too few are known to confirm the node's own.
func judgeDigests(own []byte, voters []string, digests [][]byte) *pb.MetadataCheck {
	result, votes := &pb.MetadataCheck{}, make(map[string]int)
	for i, digest := range digests {
		if len(digest) == 0 {
			continue
		}
		votes[string(digest)]++
		if !bytes.Equal(digest, own) {
			result.DiffersFrom = append(result.DiffersFrom, voters[i])
			result.Outvoted = result.Outvoted || votes[string(digest)] > len(voters)/2
		}
	}
	switch {
	case votes[string(own)] > len(voters)/2:
		return &pb.MetadataCheck{}
	case len(result.DiffersFrom) == 0:
		return nil
	}
	return result
}

// DigestAt returns this node's digest for another node, as soon as this node has reached the index.
func (c *Comparer) DigestAt(ctx context.Context, req *pb.DigestRequest) ([]byte, error) {
	if req.Release != c.release {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, digestTimeout)
	defer cancel()
	if _, err := c.control.Await(ctx, req.Index); err != nil {
		return nil, err
	}
	samples, _ := c.meta.Samples()
	if i := slices.IndexFunc(samples, func(s *raftfsm.Sample) bool { return s.Index == req.Index }); i >= 0 {
		return samples[i].Digest(), nil
	}
	return nil, nil
}

// refuseLeadership hands over the raft leadership whenever this node has it, until ctx ends. A raft
// leader sends its metadata to new brokers.
func (c *Comparer) refuseLeadership(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.meta.LeaderChanged()
		if err := c.meta.TransferLeadership(ctx); err != nil {
			c.logger.Warn("could not hand over the raft leadership yet", "error", err)
			_ = wait.For(ctx, comparePause)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Gauge returns the metric of the last comparison. It is 0 on a lone node.
func (c *Comparer) Gauge() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "shardstream_metadata_differs", Help: "1 while this node's metadata differs from that of other voters at the same raft index.",
	}, func() float64 {
		if len(c.Last().GetDiffersFrom()) > 0 {
			return 1
		}
		return 0
	})
}
