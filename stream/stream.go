// Package stream defines the types that brokers and gateways share: ids, offsets, hash keys,
// sequence numbers, record batches and error kinds.
//
// It has no I/O, clocks or goroutines, and imports only the standard library and two codecs.
// Each concept has its own type, so the compiler refuses an offset where an
// epoch belongs, or a stream's id where a replica's belongs.
//
// A mirror is a stream that copies the records of another cluster's stream, its source, and keeps their sequence numbers. A
// promotion ends the copy, and lets the mirror take puts. A plain batch is neither compressed nor encrypted. Labels such as (I22)
// name the invariant that a rule upholds.
package stream

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// RepeatWindow is how long a shard remembers a batch, so that it does not store a
// retry of the batch again (I22).
const RepeatWindow = 2 * time.Minute

// ReplayWindow is the longest time for which a signature in a header is valid: its own second, and
// 5 minutes before and after.
const ReplayWindow = 10*time.Minute + time.Second

// SignedID marks a request id as derived from a signature, with UUID version 8. Random request ids
// have version 4. Shards try to remember a marked id for ReplayWindow.
func SignedID(id [16]byte) [16]byte {
	id[6] = id[6]&0x0f | 0x80
	return id
}

// StreamID identifies a stream. It is never reused, so data of a deleted stream
// cannot be taken for data of a new stream with the same name.
type StreamID uint64

// NodeID names a broker. It is stable over restarts and address changes.
type NodeID string

// ReplicaID identifies one copy of one shard on one disk. It is never reused.
// In-sync sets, leaderships and acknowledgements refer to replica ids, not to
// nodes, so a node with an emptied or swapped disk is in no in-sync set (I8).
type ReplicaID uint64

// Epoch numbers the leaderships of a shard. It increases with each election.
type Epoch uint32

// Offset numbers a record in a shard's log, from 0. An exclusive end is the
// offset after the last record.
type Offset uint64

// ShardID identifies a shard in the cluster.
type ShardID struct {
	Stream StreamID
	Number uint32
}

// String returns "stream/number", as in the data directory and the log.
func (s ShardID) String() string { return fmt.Sprintf("%d/%d", s.Stream, s.Number) }

// ReplicaKey identifies a replica and its shard.
type ReplicaKey struct {
	Shard   ShardID
	Replica ReplicaID
}

// String returns "stream/number-replica", the replica's directory below shards/.
func (k ReplicaKey) String() string { return fmt.Sprintf("%s-%d", k.Shard, k.Replica) }

// OffsetRange is the half-open range [Start, End) of offsets.
type OffsetRange struct{ Start, End Offset }

// String returns "[start,end)".
func (r OffsetRange) String() string { return fmt.Sprintf("[%d,%d)", r.Start, r.End) }

// ShardName returns the Kinesis id of the shard with this number:
// "shardId-" and 12 digits.
func ShardName(number uint32) string { return fmt.Sprintf("shardId-%012d", number) }

// ParseShardName returns the number in a shard id. It is as lenient as Kinesis:
// the part after the first "-", or the whole string if it has no "-", must be a
// decimal number from 0 to 2147483647.
func ParseShardName(s string) (number uint32, ok bool) {
	if _, after, found := strings.Cut(s, "-"); found {
		s = after
	}
	if s == "" {
		return 0, false
	}
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return 0, false
		}
	}
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		return 0, false
	}
	return uint32(n), true
}
