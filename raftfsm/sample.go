package raftfsm

import (
	"slices"
	"sync"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// keptSamples is how many samples a node keeps for peers that are behind.
const keptSamples = 4

// Sample is the metadata at an index at which all nodes keep it for a while, so that they can compare it.
type Sample struct {
	Index uint64
	// Digest returns a hash of the metadata. The first call computes it. Only digests of one release
	// are comparable.
	Digest func() []byte
}

// isSampled reports whether nodes take a sample after a command. The controller proposes NoteFrames
// regularly. The sample after a registration checks a node as soon as it has started.
func isSampled(c *pb.Command) bool { return c.GetNoteFrames() != nil || c.GetRegisterBroker() != nil }

// keepSample costs no copy, because states are immutable.
func (f *fsm) keepSample(s *metadata.State) {
	sample := &Sample{Index: s.Index(), Digest: sync.OnceValue(func() []byte { return f.digester.Digest(s) })}
	f.samples.update(func(kept []*Sample) []*Sample {
		return slices.Concat(kept[max(0, len(kept)+1-keptSamples):], []*Sample{sample})
	})
}

// Samples returns the newest samples, the oldest first, and a channel that closes at the next sample.
// A state that Watch returns has no sample that Samples still lacks.
func (n *Node) Samples() ([]*Sample, <-chan struct{}) { return n.fsm.samples.load() }
