// Package lag reports the status of a cluster's consumers, and rewinds them. A consumer is an application with a table in
// the lease store, a registered fan-out consumer, or a metadata.Delivery.
//
// A measurement (measure.go) first finds each consumer's position in each shard: from the items of lease tables (items.go,
// positions.go), or through the adapter of its kind (kinds.go). It then asks each broker about all its shards at once
// (calls.go). Positions are read before the shards' ends, so no valid position is after an end. Last, one judge turns the
// lag and the facts that the adapters have collected into troubles (judge.go, trouble.go). Commands, the console, the
// cluster's status and the alerts show these troubles, and have no rules of their own.
//
// The package uses these terms:
//   - A delivery is a consumer that the cluster runs itself: an event source mapping, which calls a function; a queue; or a
//     channel, which writes to a bucket or a table.
//   - A mirror is a read-only copy of a stream at another site, its source. A standby is a delivery of a mirror that starts only
//     when the mirror is promoted to a writable stream.
//   - A row is the state of one consumer in one shard (type Shard). A shard is listed as long as ListShards returns it.
//   - A reader is one position in a query to a shard's leader. The response has the same readers in the same order.
//   - The counter of a sequence number is the record's offset plus one, so a checkpoint's counter is the next offset to read.
//     That does not hold in a mirrored shard, whose records keep the sequence numbers of their source.
//   - A recovery is an operator's decision to continue a shard without some of its records. New records can then get the offsets
//     of the lost ones.
package lag

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Cluster is the cluster to examine.
type Cluster struct {
	Meta *metadata.View
	// Data returns a client for a node. It must be safe for concurrent use.
	Data func(ctx context.Context, node string) (pb.DataClient, error)
	// Exported returns the last measurement of the Raft leader's Exporter, or nil. The field may be nil. See adoptExported.
	Exported func(context.Context) *pb.LagTotals
	// Only limits a measurement to one kind, unless it is empty. All applications count as one kind.
	Only Kind
}

// Filter selects consumers. An empty field selects all. If both fields are set, Stream is also the
// stream of an application whose table does not name its stream.
type Filter struct{ Name, Stream string }

func (f Filter) matches(name, stream string) bool {
	return (f.Name == "" || f.Name == name) && (f.Stream == "" || f.Stream == stream)
}

// Add returns a result of Measure together with those of other consumers that the filter selects, in the same order.
func (f Filter) Add(list []*Consumer, others ...*Consumer) []*Consumer {
	for _, n := range others {
		if f.matches(n.Name, n.Stream) {
			list = append(list, n)
		}
	}
	slices.SortStableFunc(list, compare)
	return list
}

// Lag describes the records that a consumer has not finished.
type Lag struct {
	Records   uint64  `json:"records"`
	Seconds   float64 `json:"seconds"`             // the age of the oldest of these records
	Estimated bool    `json:"estimated,omitempty"` // Seconds is an upper bound
}

// Consumer is the status of one consumer of one stream.
type Consumer struct {
	Name   string `json:"name"`
	Kind   Kind   `json:"kind"`
	Stream string `json:"stream"`       // empty if unknown
	ID     string `json:"id,omitempty"` // of a delivery
	// Lag covers the shards in which the consumer's position is known. It is nil if Problem is set.
	Lag           *Lag    `json:"lag"`
	Problem       string  `json:"problem,omitempty"`
	UnknownShards int     `json:"unknownShards"` // shards without a Lag
	Workers       int     `json:"workers"`       // the owners of its leases, its assignment or its round
	Shards        []Shard `json:"shards,omitempty"`
	DeadLetters   uint64  `json:"deadLetters,omitempty"` // of a queue; Lag excludes them
	// Standby means that a delivery waits for its mirror's promotion. Lag is then what it would begin with.
	Standby bool `json:"standby,omitempty"`

	Mapping  *MappingState `json:"mapping,omitempty"`
	Troubles []Trouble     `json:"troubles,omitempty"`

	// inferred means that only the checkpoints identify the stream. A deleted stream may have had the same second of creation.
	inferred bool
	// toRemember notes a newly inferred stream in the application's table; it may be nil.
	toRemember *pb.UpdateTable
	// lost becomes the Problem, unless there is another one. It does not prevent a rewind, which is its remedy.
	lost string
	// expired has an application's leases of shards that are no longer listed.
	expired []Shard
	facts   facts
}

// Shard is the state of a consumer in one shard.
type Shard struct {
	Number     uint32 `json:"shard"`
	State      State  `json:"state"`
	Owner      string `json:"owner,omitempty"`
	Checkpoint string `json:"checkpoint,omitempty"`
	RenewedMs  int64  `json:"renewedMs,omitempty"` // the last write of the lease, or the last subscription; Unix ms
	Active     bool   `json:"active"`              // a worker holds the lease, or the subscription runs
	Lag        *Lag   `json:"lag"`                 // nil if unknown
	Error      string `json:"error,omitempty"`     // why a mapping fails in this shard now
	// OldestSequence is the sequence number of the oldest unfinished record. Only some shards have it; see maxNamed.
	OldestSequence string         `json:"oldestSequence,omitempty"`
	FailingBatches []FailingBatch `json:"failingBatches,omitempty"` // of a mapping

	next    uint64 // the offset of the first unfinished record
	missed  uint64 // the records from next on that are gone
	skipped uint64 // of a fan-out consumer: the removed records that it has passed, if it has done so recently
	afterMs int64  // that record did not arrive before this time
	reader  int    // the index of next in the query to the shard's leader (ProgressQuery.Offsets)
	// claim is an application's checkpoint. If examined is set, the measurement checks whether a recovery has lost its record.
	// The query then has the offset for that check (Checkpoint.Witness) directly after next.
	claim    metadata.Checkpoint
	examined bool
	// byNumber means that next is unknown, because the shard is mirrored. Its leader must find the Checkpoint.
	byNumber bool
	// positioned means that the consumer continues at a certain record, and not at whichever is the oldest.
	positioned bool
	oldestDead *uint64 // of a queue: the offset of the oldest dead letter
	// leader is the response of the shard's leader. It is nil if the leader was not asked.
	leader *pb.ShardProgress
}

// State is what is known about a consumer's position in a shard.
type State string

const (
	Started  State = "started"
	Unread   State = "unread"   // the consumer will start at the oldest record
	Latest   State = "latest"   // the consumer will skip all present records
	Finished State = "finished" // the shard is closed, and the consumer has left it
	Unknown  State = "unknown"
	Foreign  State = "foreign" // the checkpoint does not belong to this shard
)

// NoPosition is the Problem of a consumer that has not started.
const NoPosition = "its position is unknown until it checkpoints or subscribes"

// locate sets the shards from an application's leases.
func (n *Consumer) locate(a *application) {
	rows := a.rows()
	n.Shards = complete(a.stream, rows, true)
	for _, row := range rows {
		if a.stream.Shard(row.Number).GetState() == pb.ShardState_SHARD_STATE_EXPIRED {
			n.expired = append(n.expired, row)
		}
	}
	n.inferred, n.toRemember = a.inferred, a.streamToRemember()
	n.examineNewest()
}

func compare(a, b *Consumer) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Kind, b.Kind))
}

// measureReaders sets the lag in each shard of consumers. It returns the latest cluster time that it knows.
func (c Cluster) measureReaders(ctx context.Context, readers []*Consumer, only string) (nowMs int64) {
	probes := make(probes)
	for _, n := range readers {
		probes.addPositions(n, c.Meta.StreamByName(n.Stream))
	}
	// Only the shard leaders know the positions of fan-out consumers.
	subscribed := make(map[*metadata.Stream]map[string][]Shard) // by consumer
	for _, n := range readers {
		if s := c.Meta.StreamByName(n.Stream); n.Kind == FanOut && subscribed[s] == nil {
			subscribed[s] = make(map[string][]Shard)
			probes.addSubscriptions(s)
		}
	}
	c.ask(ctx, probes, only)
	for s, rows := range subscribed {
		for _, shard := range listed(s) {
			p := probes[shard]
			for _, r := range p.answer.Subscriptions {
				row := Shard{
					Number: shard.Number, State: Started, RenewedMs: r.SubscribedMs, Active: r.Running, Lag: p.lag(r, 0),
					next: r.Offset, missed: p.missed(r), positioned: true,
				}
				if IsRecent(r.SkippedMs, p.nowMs) {
					row.skipped = r.Skipped
				}
				if isEnd(shard, r.Offset) {
					row.State = Finished
				}
				rows[r.Consumer] = append(rows[r.Consumer], row)
			}
		}
	}
	for _, n := range readers {
		s := c.Meta.StreamByName(n.Stream)
		if n.Kind == FanOut {
			n.Shards = complete(s, subscribed[s][n.Name], false)
		}
		for i := range n.Shards {
			shard := s.Shard(n.Shards[i].Number)
			n.setLag(c.Meta, &n.Shards[i], shard, probes[shard])
		}
	}
	nowMs = c.Meta.Cluster.GetNowMs() // that of the last command
	for _, p := range probes {
		nowMs = max(nowMs, p.nowMs)
	}
	return nowMs
}

// addPositions adds a consumer's position in each unfinished shard to the query for that shard's leader.
func (all probes) addPositions(n *Consumer, s *metadata.Stream) {
	for i := range n.Shards {
		row := &n.Shards[i]
		if row.State == Finished {
			continue
		}
		shard := s.Shard(row.Number)
		q := &all.of(shard).query // the leader is asked for the shard's bounds even without a position
		if row.State != Started && row.State != Unread {
			continue
		}
		row.reader = len(q.Offsets)
		q.Offsets = append(q.Offsets, row.next)
		if row.byNumber {
			if q.Checkpoints == nil {
				q.Checkpoints = make(map[uint32]string)
			}
			q.Checkpoints[uint32(row.reader)] = row.Checkpoint
		}
		if witness, isNeeded := row.claim.Witness(shard); row.examined && isNeeded {
			q.Offsets = append(q.Offsets, witness)
		}
	}
}

// addSubscriptions asks the leaders of a stream's shards for the positions of their subscriptions.
func (all probes) addSubscriptions(s *metadata.Stream) {
	for _, shard := range listed(s) {
		q := &all.of(shard).query
		q.Subscriptions = true
		if slices.ContainsFunc(shard.Parents, func(p uint32) bool { return metadata.IsListed(s.Shard(p)) }) {
			q.Offsets = append(q.Offsets, 0) // the last reader stands for consumers that are still in a parent
		}
	}
}

// setLag sets the lag in one shard from the response of its leader. p may be nil if the consumer has finished the shard.
//
// The first case that applies decides. A fan-out consumer's row may have its lag already. A delivery's position can be trusted,
// but an application's checkpoint can be lost (lost_checkpoint.go) or belong to another stream. A checkpoint beyond the high
// watermark shows the latter, unless the shard is sealing, because a restore from a backup can shorten a shard. An unknown
// position leaves the lag unknown, unless the shard is empty. A fan-out consumer that is still in a parent gets the lag of the
// last reader, which addSubscriptions has added at offset 0.
func (n *Consumer) setLag(m *metadata.View, row *Shard, shard *pb.Shard, p *probe) {
	if p != nil {
		row.leader = p.answer
	}
	switch {
	case row.Lag != nil:
	case row.State == Finished || row.State == Latest:
		row.Lag = &Lag{}
	case p.answer.Problem != "":
		n.Problem = fmt.Sprintf("shard %d is unreadable: %s", row.Number, p.answer.Problem)
	case row.State != Unknown && n.Kind.isDelivery(): // its position already allows for recoveries
		row.Lag = p.lag(p.answer.Readers[row.reader], 0)
		row.missed = p.answer.HighWatermark - min(p.answer.HighWatermark, row.next+row.Lag.Records)
	case p.findsLost(m, row):
		n.reportLostCheckpoint(row, shard)
	case isEnd(shard, row.next) && row.examined:
		row.State, row.Lag = Finished, &Lag{}
	case row.next > p.answer.HighWatermark && shard.State == pb.ShardState_SHARD_STATE_SEALING: // as after a restore
		row.Lag = &Lag{}
	case row.State == Foreign || row.next > p.answer.HighWatermark:
		row.State, n.Problem = Foreign, foreignProblem(row.Number, n.Stream)
	case p.answer.HighWatermark == 0 || (row.State == Unknown && p.answer.Start == p.answer.HighWatermark):
		row.Lag = &Lag{}
	case row.State == Unknown:
	default:
		if n.Kind == FanOut {
			row.reader = len(p.answer.Readers) - 1
		}
		r := p.answer.Readers[row.reader]
		row.Lag, row.missed = p.lag(r, row.afterMs), p.missed(r)
		row.next = r.Offset // differs only with byNumber
	}
}

func foreignProblem(shard uint32, stream string) string {
	return fmt.Sprintf("the lease of shard %d does not belong to stream %s: name the right stream, or delete the table if the stream was created again", shard, stream)
}

// sum computes the consumer's totals from its shards.
func (n *Consumer) sum() {
	owners, located := make(map[string]bool), false
	for _, row := range n.Shards {
		if row.Active && row.Owner != "" {
			owners[row.Owner] = true
		}
		if row.Lag == nil {
			n.UnknownShards++
		} else if row.State != Unknown && row.State != Finished {
			located = true
		}
	}
	n.Workers += len(owners)
	n.Problem = cmp.Or(n.Problem, n.lost)
	if !located && n.UnknownShards > 0 {
		n.Problem = cmp.Or(n.Problem, NoPosition)
	}
	if n.Problem == "" {
		n.Lag = new(n.knownLag())
	}
}

// knownLag returns the total of the shards whose lag is known.
func (n *Consumer) knownLag() (total Lag) {
	for _, row := range n.Shards {
		if row.Lag == nil {
			continue
		}
		total.Records += row.Lag.Records
		if row.Lag.Seconds > total.Seconds {
			total.Seconds, total.Estimated = row.Lag.Seconds, row.Lag.Estimated
		}
	}
	return total
}
