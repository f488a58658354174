// Package metadata holds everything that a cluster knows except records, as one
// immutable value: State, the commands that change it, its snapshots, and the
// differences between two states.
//
// Gateways and CLI commands apply the differences to a View.
//
// The package opens no files and reads no clock, so every node that applies the same commands has
// the same metadata.
//
// # Commands
//
// State.Apply runs a command on a draft, which is a copy-on-write copy of the state. Each handler returns a CommandResult. A
// result with an error is a refusal, and Apply then discards the draft, so a handler may refuse after it has made changes. A
// command can arrive twice, because its proposer retries after a timeout. The second one is called a repeat.
//
// The effect of a released command must never change, because an old Raft log must replay to the same state. So Apply keeps the
// old behaviour beside the new one, and chooses by AllHave and a feature level (features.go).
//
// # Terms
//
//   - The controller runs on the Raft leader, and proposes the commands that repair, move, reshard and expire shards.
//   - An incarnation numbers the starts of a broker. An epoch numbers the leaderships of a shard.
//   - A shard's in-sync set has the replicas that may lead it, which are called its members (insync.go). A replica is NEW until
//     it is on disk, then CREATED. It is SUSPECT if it is corrupt, and LOST if its data is gone but the set still needs its
//     entry.
//   - A fenced broker counts as dead, and leads no shard. A fenced stream rejects puts (stream_fence.go).
//   - A recovery is an entry in Shard.Recoveries that records a range of lost offsets. With BehindEnd, the log ended before the
//     range, and new records reuse its offsets (position.go). Otherwise the range stays a hole in the log.
//   - A delivery is a consumer that the cluster runs: a channel, an event source mapping or a queue (delivery.go).
//   - A ledger is an internal stream with one shard that stores the state of a queue or of the lease store. The lease store holds
//     the DynamoDB-style tables in which KCL applications keep their checkpoints.
//   - A kept stream is soft-deleted, so an operator can undelete it (deleted.go).
//   - A mirror is a stream that copies a stream of another cluster, its source, until a promotion lets it take puts (mirror.go).
//     Its deliveries are standbys. A standby's counterpart is the delivery of the same kind and name at the source.
//   - A successor is a new cluster that continues a lost one, after quorum loss or from a backup (successor.go).
//   - Cluster time is the time of the last command. A gap is an outage or a clock jump, and does not count for retention
//     (time.go).
//
// Labels such as (I8) name the invariant that a rule upholds, so that a search finds all code and tests for that invariant.
package metadata

import (
	"cmp"
	"sort"

	iradix "github.com/hashicorp/go-immutable-radix"

	pb "shardstream/proto/shardstream/v1"
)

// State is the metadata after one raft index. It is immutable: readers share
// it without locks, and all messages reached through it are read-only.
type State struct {
	index   uint64
	cluster *pb.ClusterInfo // nil until InitCluster
	brokers []*pb.Broker    // sorted by node id
	table   *table[entry]
	names   *iradix.Tree // stream name → id, for lookups and for the order of Streams
	open    int          // sum of entry.open
	counts  counts       // a draft brings them up to date only in finish
}

// counts has the numbers of streams that CreateStream compares with limits.
type counts struct{ creating, onDemand int }

// add adds n to each number that s counts towards. s may be nil.
func (c *counts) add(s *pb.Stream, n int) {
	if s.GetStatus() == pb.StreamStatus_STREAM_STATUS_CREATING && !IsLedger(s) && !IsRestoring(s) {
		c.creating += n
	}
	if s.GetMode() == pb.StreamMode_STREAM_MODE_ON_DEMAND && !IsDeleted(s) {
		c.onDemand += n
	}
}

// entry is one stream with its shards; immutable once in a State.
type entry struct {
	stream *pb.Stream
	shards []*pb.Shard // sorted by number; entries share the list until a shard changes
	open   int         // shards that count against the quota
}

// NewState returns the state before the first command.
func NewState() *State { return &State{names: iradix.New()} }

// Index returns the raft index of the last command in the state.
func (s *State) Index() uint64 { return s.index }

// Cluster returns the cluster-wide settings and counters, or nil before
// InitCluster.
func (s *State) Cluster() *pb.ClusterInfo { return s.cluster }

// Brokers returns all brokers, sorted by node id.
func (s *State) Brokers() []*pb.Broker { return s.brokers }

// Broker returns nil for an unknown node id. It also returns brokers that are GONE.
func (s *State) Broker(node string) *pb.Broker { return brokerIn(s.brokers, node) }

func (s *State) StreamByName(name string) *pb.Stream {
	if id, ok := s.names.Get([]byte(name)); ok {
		return s.Stream(id.(uint64))
	}
	return nil
}

// Stream returns nil for an unknown id, as do the other lookups of State.
func (s *State) Stream(id uint64) *pb.Stream {
	if e := s.entry(id); e != nil {
		return e.stream
	}
	return nil
}

// Streams returns all streams, sorted by name.
func (s *State) Streams() []*pb.Stream {
	all := make([]*pb.Stream, 0, s.names.Len())
	s.names.Root().Walk(func(_ []byte, id any) bool {
		all = append(all, s.Stream(id.(uint64)))
		return false
	})
	return all
}

// Shards returns a stream's shards, sorted by number, or nil if the stream does not exist.
// The list lacks the forgotten shards, so a shard's number is not its index.
func (s *State) Shards(streamID uint64) []*pb.Shard { return s.entry(streamID).allShards() }

// allShards returns nil for a nil entry.
func (e *entry) allShards() []*pb.Shard {
	if e == nil {
		return nil
	}
	return e.shards
}

// Shard returns nil if the stream never had the shard, and a stand-in if the shard is forgotten.
func (s *State) Shard(streamID uint64, number uint32) *pb.Shard {
	if e := s.entry(streamID); e != nil {
		return e.shard(number)
	}
	return nil
}

func (e *entry) shard(number uint32) *pb.Shard { return FindShard(e.stream, e.shards, number) }

// OpenShards returns the number of shards that count against the account's
// quota. These are the CREATING, OPEN and SEALING shards of all streams that
// are not being deleted. Ledgers do not count.
func (s *State) OpenShards() int { return s.open }

// now returns the cluster's time, Unix ms.
func (s *State) now() int64 { return s.cluster.GetNowMs() }

func (s *State) entry(id uint64) *entry { return s.table.get(id) }

func findBroker(brokers []*pb.Broker, node string) (int, bool) {
	return sort.Find(len(brokers), func(i int) int { return cmp.Compare(node, brokers[i].GetNodeId()) })
}

func brokerIn(brokers []*pb.Broker, node string) *pb.Broker {
	if i, ok := findBroker(brokers, node); ok {
		return brokers[i]
	}
	return nil
}

// countOpen returns how many shards of the stream count against the quota.
func countOpen(stream *pb.Stream, shards []*pb.Shard) int {
	if IsDeleted(stream) || IsLedger(stream) {
		return 0
	}
	n := 0
	for _, sh := range shards {
		if IsRestoring(stream) && sh.GetSourceEnd() != "" {
			continue // the end of the restore closes it
		}
		switch sh.GetState() {
		case pb.ShardState_SHARD_STATE_CREATING, pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING:
			n++
		}
	}
	return n
}
