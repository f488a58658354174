package health

import (
	"cmp"
	"slices"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Loss describes an offline shard and its remaining copies.
type Loss struct {
	Stream string `json:"stream"`
	Shard  string `json:"shard"`
	Queue  string `json:"queue,omitempty"` // the queue's name, if the stream is a queue's ledger
	Title  string `json:"-"`               // describes the shard to an operator
	// Waits names the brokers that are down and may have records that no other copy has. The shard
	// can't be recovered until the operator declares them all gone.
	Waits  []string `json:"waitsFor"`
	Copies []Copy   `json:"copies"` // the best first
	// Known is the number of committed records that the best copy lacks. Most also counts records
	// that may not have been committed. Neither counts records that only lost disks knew of.
	Known uint64 `json:"knownLost"`
	Most  uint64 `json:"lostAtMost"`
	// EndKnown means that the shard's end is known. Only then is Most an upper bound.
	EndKnown bool `json:"endKnown"`
	// MayLag means that the shard committed on any two disks, and that too few copies of its in-sync set
	// are left. All of them may lack the last committed records (I2).
	MayLag bool `json:"mayLag,omitempty"`
	// SomeExpired means that the counts may include records that have expired.
	SomeExpired bool `json:"someExpired,omitempty"`
	// Unrestored names the broker that lacks this shard of its share of a restore. The backup has the records.
	Unrestored string `json:"unrestored,omitempty"`
	// Refounded means that the whole cluster is being recovered. Any broker may then have a copy.
	Refounded bool `json:"refounded,omitempty"`

	shard *pb.Shard
	end   uint64 // the highest offset that the metadata or a copy knows
}

// Copy is a copy of a shard on a broker that answers.
type Copy struct {
	Node      string   `json:"node"`
	Replica   uint64   `json:"replica"`
	State     string   `json:"state"` // empty if the metadata no longer lists this copy
	LastEpoch uint32   `json:"lastEpoch"`
	Start     uint64   `json:"start"`
	HW        uint64   `json:"highWatermark"`
	End       uint64   `json:"end"`
	Last      string   `json:"lastArrival,omitempty"`
	Corrupt   []uint64 `json:"damaged,omitempty"` // pairs of start and end
	Lacks     uint64   `json:"lacks"`             // missing records, up to the highest known end
	// WasInSync means that the copy was in the in-sync set when the cluster lost its majority.
	WasInSync bool `json:"wasInSync,omitempty"`

	// Shared is the offset up to which this copy agrees with the copy that has the newest epoch.
	Shared uint64 `json:"-"`

	lastMs      int64
	incarnation uint64
	epochs      []*pb.EpochStart
	corruption  []*pb.Damage
}

func (c *Copy) CorruptRecords() (n uint64) {
	for _, d := range c.corruption {
		n += Records(d.GetStart(), d.GetEnd())
	}
	return n
}

// Records returns the size of an offset range. The size is 0 if the end is unknown.
func Records(start, end uint64) uint64 { return max(start, end) - start }

// Losses returns the offline shards and what each of their copies has. damage lists the damaged
// ranges by node. gone names the nodes whose disks will not return.
func Losses(v *View, corruption map[string][]*pb.Damage, gone []string) []*Loss {
	losses := []*Loss{}
	copies := copiesOf(v, corruption)
	for s := range v.shards {
		if !metadata.IsOffline(s) || !metadata.IsFormed(s) {
			continue
		}
		l := &Loss{
			Stream: v.Meta.Stream(s.StreamId).Name, Shard: stream.ShardName(s.Number), Waits: []string{},
			Copies: append([]Copy{}, copies[s]...), Refounded: metadata.AwaitsCopy(s), shard: s, Queue: v.Meta.Stream(s.StreamId).Queue.GetName(), Title: v.shardTitle(s),
		}
		for _, r := range s.Replicas {
			// With a spare, a sound member can run while its shard is offline.
			runs := s.Spare > 0 && slices.ContainsFunc(l.Copies, func(c Copy) bool { return c.Replica == r.Id })
			if metadata.IsIntactMember(s, r) && !runs && !slices.Contains(gone, r.NodeId) {
				l.Waits = append(l.Waits, r.NodeId)
			}
		}
		if l.Refounded {
			l.Waits = append(l.Waits, unexaminedBrokers(v, gone)...)
		}
		l.compare(trimmedEnd(v.Meta.Stream(s.StreamId), s))
		l.qualify(v.Meta)
		losses = append(losses, l)
	}
	return losses
}

// showsCopies reports whether a broker is up and its current process has responded. The metadata alone can't tell,
// because a broker registers before it opens its shards and accepts calls.
func (v *View) showsCopies(b *pb.Broker) bool {
	status := v.Nodes[b.NodeId].Status
	return status != nil && status.Incarnation == b.Incarnation &&
		b.State != pb.BrokerState_BROKER_STATE_FENCED && b.State != pb.BrokerState_BROKER_STATE_GONE
}

// unexaminedBrokers returns the brokers whose disks may have unknown copies, except those in gone.
func unexaminedBrokers(v *View, gone []string) (nodes []string) {
	for _, b := range v.Brokers() {
		if !v.showsCopies(b) && !slices.Contains(gone, b.NodeId) {
			nodes = append(nodes, b.NodeId)
		}
	}
	return nodes
}

// AllCopiesKnown reports whether all brokers except gone respond in a recovered cluster, and have
// created their empty replicas of the offline shards. Call AskNodes first.
func AllCopiesKnown(v *View, gone []string) bool {
	known := len(unexaminedBrokers(v, gone)) == 0
	for s := range v.shards {
		known = known && (!metadata.AwaitsCopy(s) || slices.ContainsFunc(s.Replicas, isCreated))
	}
	return known
}

// AwaitsCopies reports whether a recovery from quorum loss has yet to choose a copy of some shard.
func (v *View) AwaitsCopies() bool {
	return slices.ContainsFunc(slices.Collect(v.shards), metadata.AwaitsCopy)
}

// WasInSync reports whether the best copy was in sync and lacks nothing that another copy has.
func (l *Loss) WasInSync() bool { return l.Recoverable() && l.Copies[0].WasInSync && l.Most == 0 }

// Complete reports whether the best copy has every committed record, as far as the metadata knows.
func (l *Loss) Complete() bool { return l.WasInSync() && !l.MayLag }

// Recoverable reports whether the shard can continue with its best copy.
func (l *Loss) Recoverable() bool { return len(l.Waits) == 0 && len(l.Copies) > 0 }

// ReadOnly reports whether the recovered shard will accept no puts: followers can't copy a damaged
// range, so the shard never has enough in-sync replicas.
func (l *Loss) ReadOnly() bool {
	return l.Recoverable() && l.Copies[0].CorruptRecords() > 0 && l.shard.MinInSync > 1
}

// compare computes how many records each copy lacks, sorts the best copy first, and sets the figures of the loss.
//
// The reference is the copy with the newest epoch. It has the shard's true history, as far as it goes, unless an intact member
// contradicts it. Another copy may end in uncommitted records, so it counts only up to the offset where it diverges from the
// reference (Copy.Shared).
//
// There are two ends. l.end is the highest offset that the metadata or any copy knows, and yields Most. committed is the highest
// offset that is known to be committed, and yields Known. For example, if the best copy ends at 80, and another copy shows that
// the shard had 90 records, of which 85 were committed, then Most is 10 and Known is 5. Known also omits the records below the
// offset trimmed, which were deleted on purpose.
func (l *Loss) compare(trimmed uint64) {
	if len(l.Copies) == 0 { // count as for an empty copy
		l.Copies = []Copy{{}}
		defer func() { l.Copies = l.Copies[:0] }()
	}
	newest := slices.MaxFunc(slices.DeleteFunc(slices.Clone(l.Copies), l.contradicted), func(x, y Copy) int {
		return cmp.Or(cmp.Compare(x.LastEpoch, y.LastEpoch), cmp.Compare(x.End, y.End))
	})
	for i := range l.Copies {
		l.Copies[i].Shared = l.Copies[i].sharedWith(&newest)
	}
	committed, final := recordedEnd(l.shard)
	l.end = committed
	if !final {
		l.end = max(committed, l.highest(func(c *Copy) uint64 { return c.End }))
		committed = max(committed, l.highest(func(c *Copy) uint64 { return min(c.HW, c.Shared) }))
	}
	l.EndKnown = final || l.showEnd(l.shard.InSync)
	l.MayLag = l.shard.Spare > 0 && !l.EndKnown && !l.showEnd(l.shard.LastInSync)
	start := metadata.ArchivedEnd(l.shard) // archived records are not lost
	if !l.shard.GetArchive().GetUnsure() { // otherwise the chosen copy's start decides which chunks count
		start = max(start, newest.Start)
	}
	for i := range l.Copies {
		l.Copies[i].Lacks = l.Copies[i].lacks(start, l.end)
	}
	slices.SortFunc(l.Copies, func(x, y Copy) int {
		// In a tie, less damage wins, because followers can't copy a hole.
		return cmp.Or(cmp.Compare(x.Lacks, y.Lacks), cmp.Compare(x.CorruptRecords(), y.CorruptRecords()),
			cmp.Compare(x.rank(), y.rank()), cmp.Compare(x.Node, y.Node), cmp.Compare(x.Replica, y.Replica))
	})
	l.Most = l.Copies[0].Lacks
	start = max(start, min(trimmed, committed))
	l.Known = l.Copies[0].lacks(start, committed)
	for _, r := range l.shard.Recoveries {
		if !r.BehindEnd { // an operator has given up this range before
			l.Known -= min(l.Known, Records(max(r.Start, start, l.Copies[0].Shared), min(r.End, committed)))
		}
	}
}

// trimmedEnd returns the offset up to which the metadata alone shows that trims have deleted a shard's records.
func trimmedEnd(of *metadata.Stream, s *pb.Shard) uint64 {
	if s.State == pb.ShardState_SHARD_STATE_CLOSED && s.ClosedMs < of.TrimmedBeforeMs {
		return s.FinalOffset
	}
	return metadata.TrimmedOffset(s)
}

// recordedEnd returns the offset up to which the metadata knows of a shard's records. final reports whether the shard has no
// later records. For a shard that is not sealed, the metadata knows only where the copy ended that the last recovery or restore
// has chosen.
func recordedEnd(s *pb.Shard) (end uint64, final bool) {
	if s.Sealed || s.State == pb.ShardState_SHARD_STATE_CLOSED || s.State == pb.ShardState_SHARD_STATE_CREATING {
		return s.FinalOffset, true
	}
	r, restored := metadata.LastRecovery(s)
	// A restored shard takes no more records (I24). A ledger does, once it has a second copy.
	return r.GetStart(), restored && (s.State == pb.ShardState_SHARD_STATE_SEALING || len(s.InSync) < int(s.MinInSync))
}

// showEnd reports whether the copies reveal the shard's end, which means that no committed record follows the longest copy of the
// in-sync set. Up to shard.Spare members may lack a committed record, so this takes the copies of shard.Spare+1 members (I2). A
// corrupt copy counts, unless the corruption reaches beyond its readable end.
func (l *Loss) showEnd(set []uint64) bool {
	n := uint32(0)
	for _, c := range l.Copies {
		hidden := slices.ContainsFunc(c.corruption, func(d *pb.Damage) bool { return d.End > c.End })
		if slices.Contains(set, c.Replica) && (c.State != "" || c.WasInSync) && !hidden { // a LOST replica has no State
			n++
		}
	}
	return n > l.shard.Spare
}

// contradicted reports whether a copy outside the in-sync set has another record than an intact member at some offset. A member
// never has a wrong record at a committed offset, so the copy has no committed record from that offset on.
func (l *Loss) contradicted(c Copy) bool {
	return !slices.Contains(l.shard.InSync, c.Replica) && slices.ContainsFunc(l.Copies, func(m Copy) bool {
		sound := slices.Contains(l.shard.InSync, m.Replica) && m.State == ReplicaState(pb.ReplicaState_REPLICA_STATE_CREATED)
		return sound && max(c.sharedWith(&m), c.Start, m.Start) < min(c.End, m.End)
	})
}

// qualify notes where the records that the best copy lacks may be: in a backup, or expired.
func (l *Loss) qualify(m *metadata.View) {
	r := onlyRestored(l.shard)
	if r != nil && len(l.Waits) == 0 && !slices.ContainsFunc(l.Copies, func(c Copy) bool { return c.Replica == r.Id && len(c.corruption) == 0 }) {
		l.Unrestored = r.NodeId
		// The broker's restore also writes the shard's chunks, so the archive may lack them.
		l.Most += metadata.ArchivedEnd(l.shard) - l.shard.Archive.GetStart()
	}
	var best Copy
	if len(l.Copies) > 0 {
		best = l.Copies[0]
	}
	of := m.Stream(l.shard.StreamId).Stream
	compacted := metadata.IsLedger(of) && best.End == 0 // no copy may show where the ledger starts
	expired := max(l.shard.CreatedMs, best.lastMs) < metadata.ExpiredBefore(m.Cluster, of, m.Cluster.GetNowMs())
	l.SomeExpired = l.Most > 0 && (compacted || expired || best.End < metadata.TrimmedOffset(l.shard))
}

// rank is the sort key that puts a copy that was in sync before an otherwise equal one.
func (c *Copy) rank() int {
	if c.WasInSync {
		return 0
	}
	return 1
}

// sharedWith returns the offset up to which two copies agree: the lower of the offsets at which
// their newest common epoch ends (I5).
func (c *Copy) sharedWith(other *Copy) uint64 {
	for _, e := range slices.Backward(c.epochs) {
		if end := other.endOf(e.Epoch); end > 0 {
			return min(end, c.endOf(e.Epoch))
		}
	}
	return 0
}

// endOf returns the offset after the last record of an epoch, 0 if there is none.
func (c *Copy) endOf(epoch uint32) uint64 {
	for i, e := range c.epochs {
		switch {
		case e.Epoch != epoch:
		case i+1 < len(c.epochs):
			return c.epochs[i+1].First
		default:
			return c.End
		}
	}
	return 0
}

// lacks returns how many records of the shard's history between two offsets the copy
// has lost or never had.
func (c *Copy) lacks(start, end uint64) uint64 {
	n := Records(max(start, c.Start, c.Shared), end)
	for _, d := range c.corruption {
		n += Records(max(start, d.Start), min(d.End, c.Shared, end))
	}
	return n
}

func (l *Loss) highest(of func(*Copy) uint64) (h uint64) {
	for i := range l.Copies {
		h = max(h, of(&l.Copies[i]))
	}
	return h
}

// copiesOf returns the offline shards' copies on disks of brokers that are up.
func copiesOf(v *View, corruption map[string][]*pb.Damage) map[*pb.Shard][]Copy {
	copies := make(map[*pb.Shard][]Copy)
	for _, b := range v.Meta.Brokers {
		if !v.showsCopies(b) {
			continue
		}
		status := v.Nodes[b.NodeId].Status
		for _, r := range slices.Concat(status.Replicas, status.OnDisk) {
			of := v.Meta.Stream(r.GetReplica().GetStreamId())
			if of == nil {
				continue
			}
			shard := of.Shard(r.Replica.Shard)
			if shard == nil || !metadata.IsOffline(shard) {
				continue
			}
			c := Copy{
				Node: b.NodeId, Replica: r.Replica.ReplicaId, LastEpoch: r.LastEpoch, Start: r.Start, HW: r.HighWatermark, End: r.DurableEnd,
				Last: text.Time(r.LastArrivalMs), lastMs: r.LastArrivalMs, incarnation: b.Incarnation, epochs: r.Epochs,
				WasInSync: slices.Contains(shard.LastInSync, r.Replica.ReplicaId),
			}
			if len(c.epochs) == 0 && c.LastEpoch != 0 { // a status has the epochs only on request
				c.epochs = []*pb.EpochStart{{Epoch: c.LastEpoch, First: c.Start}}
			}
			for _, listed := range shard.Replicas {
				if listed.Id == c.Replica && listed.State != pb.ReplicaState_REPLICA_STATE_LOST {
					c.State = ReplicaState(listed.State)
				}
			}
			for _, d := range corruption[b.NodeId] {
				if d.GetReplica().GetReplicaId() == c.Replica {
					c.corruption = append(c.corruption, d)
					c.Corrupt = append(c.Corrupt, d.Start, d.End)
				}
			}
			copies[shard] = append(copies[shard], c)
		}
	}
	return copies
}

// Command returns the command that recovers the shard from its best copy.
func (l *Loss) Command(by, reason string) *pb.Command {
	best := &l.Copies[0]
	c := &pb.RecoverShard{
		StreamId: l.shard.StreamId, Shard: l.shard.Number, Version: l.shard.Version, ReplicaId: best.Replica, NodeId: best.Node,
		Incarnation: best.incarnation, By: by, Reason: reason, LostFrom: best.End,
		LostTo: max(l.end, l.highest(func(c *Copy) uint64 { return c.End })),
	}
	for _, d := range best.corruption {
		c.Damage = append(c.Damage, &pb.LostRange{Replica: d.Replica, Start: d.Start, End: d.End, Reason: d.Reason})
	}
	return &pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: c}}
}
