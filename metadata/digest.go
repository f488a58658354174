package metadata

import (
	"crypto/sha256"
	"io"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// rehashedShards is about how many unchanged shards each digest hashes again.
const rehashedShards = 2000

// A Digester hashes successive states. It reuses the hashes of most unchanged streams, so that an idle broker's work does
// not grow with the cluster's shards. The streams take turns to be hashed again, which reveals corruption in memory.
//
// The zero value is ready for use, and safe for concurrent use.
type Digester struct {
	mu       sync.Mutex
	hashes   map[*entry][sha256.Size]byte // of the last state's streams
	resumeAt uint64                       // the stream id from which the next turn begins
}

// Digest returns a hash of a state that is equal on all brokers of one release (I26). It omits the texts that RedactCommand
// overwrites, because a lagging broker can get redacted commands that the others have applied in their original form.
func (d *Digester) Digest(s *State) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	whole := sha256.New()
	hashMessage(whole, &pb.SnapshotHeader{Cluster: s.cluster, Index: s.index})
	for _, b := range s.brokers {
		hashMessage(whole, b)
	}
	entries := s.byID()
	d.forgetNextTurn(entries)
	hashes := make(map[*entry][sha256.Size]byte, len(entries))
	for _, e := range entries {
		hash, isKnown := d.hashes[e]
		if !isKnown {
			hash = e.hash()
		}
		hashes[e] = hash
		whole.Write(hash[:])
	}
	d.hashes = hashes
	return whole.Sum(nil)
}

// forgetNextTurn forgets the hashes of the streams whose turn has come. The entries are sorted by id.
func (d *Digester) forgetNextTurn(entries []*entry) {
	first := max(0, slices.IndexFunc(entries, func(e *entry) bool { return e.stream.GetId() >= d.resumeAt }))
	for i, left := 0, rehashedShards; i < len(entries) && left > 0; i++ {
		e := entries[(first+i)%len(entries)]
		delete(d.hashes, e)
		left -= len(e.shards)
		d.resumeAt = e.stream.GetId() + 1
	}
}

func (e *entry) hash() [sha256.Size]byte {
	hash := sha256.New()
	hashMessage(hash, withoutTexts(e.stream))
	for _, shard := range e.shards {
		hashMessage(hash, shard)
	}
	return [sha256.Size]byte(hash.Sum(nil))
}

func hashMessage(hash io.Writer, m proto.Message) {
	options := protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}
	_, _ = options.MarshalTo(hash, m) // a message that can't be encoded stops the node at its next snapshot
}
