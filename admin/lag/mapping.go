package lag

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// shownFailures limits the failing batches and the failure records of one mapping.
const shownFailures = 5

// MappingState is what an event source mapping has besides its lag.
type MappingState struct {
	Function  string `json:"function"`
	Qualifier string `json:"qualifier,omitempty"` // a version or an alias of the function
	OnFailure string `json:"onFailure,omitempty"` // the ARN of the destination for failure records
	Enabled   bool   `json:"enabled"`
	Unpacks   bool   `json:"unpacks,omitempty"` // the function gets the parts of KPL aggregates
	// Progress is nil if the lease store did not answer, and after FromTotals.
	Progress *MappingProgress `json:"progress,omitempty"`
}

// MappingProgress sums up the checkpoints of a mapping. The totals drop when the cluster forgets a shard.
type MappingProgress struct {
	// Unattended means that the mapping is enabled, and no gateway holds its assignment.
	Unattended bool `json:"unattended"`
	Stopped    bool `json:"stopped,omitempty"` // by the stream's fence or restore
	// WaitsAfterRestore means that the mapping is unattended until an operator resumes the cluster's deliveries.
	WaitsAfterRestore bool `json:"waitsAfterRestore,omitempty"`

	Handled   uint64 `json:"handled"`
	Filtered  uint64 `json:"filtered"`
	Discarded uint64 `json:"discarded"`
	Expired   uint64 `json:"expired"` // also those that no checkpoint has passed yet
	NotJSON   uint64 `json:"notJson"` // a part of Filtered
	Skipped   uint64 `json:"skipped"` // by rewinds

	// These are the times at which a gateway last added to each total.
	HandledMs   int64 `json:"handledMs,omitempty"`
	FilteredMs  int64 `json:"filteredMs,omitempty"`
	DiscardedMs int64 `json:"discardedMs,omitempty"`
	ExpiredMs   int64 `json:"expiredMs,omitempty"`

	StalledSeconds float64 `json:"stalledSeconds,omitempty"` // of the shard that has stood still longest

	FailingShards int    `json:"failingShards"`   // 0 while the mapping is disabled
	Error         string `json:"error,omitempty"` // the last one; see Consumer.Reveal
	ErrorMs       int64  `json:"errorMs,omitempty"`

	// FailingBatches has the first few batches that are being retried. The shards have all of them.
	FailingBatches []FailingBatch `json:"failingBatches,omitempty"`

	// FailureRecords has the last record of the shards that have discarded a batch most recently, the newest first.
	FailureRecords []FailureRecord `json:"failureRecords,omitempty"`

	automaticDiscardMs int64 // like DiscardedMs, but without skips, which need no attention

	saved checkpoints.Shards // for Reveal; nil if no shard has failed
	// lastFailures describes the shards whose last attempt has failed, even if the mapping is paused now.
	lastFailures []failure
}

// FailureRecord describes a discarded batch.
type FailureRecord struct {
	Shard  uint32 `json:"shard"`
	AtMs   int64  `json:"atMs"`
	Record string `json:"record"` // JSON, without the payload
}

// Assignments returns the store of the assignments of mappings and mirrors.
func (c Cluster) Assignments() assignments.Store { return assignments.Store(c.OwnStore()) }

// Checkpoints returns the store of the mappings' checkpoints.
func (c Cluster) Checkpoints() checkpoints.Store { return checkpoints.Store(c.OwnStore()) }

// OwnStore returns the part of the lease store in which gateways keep the state of mappings and mirrors.
func (c Cluster) OwnStore() ownstore.Store {
	return func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		ledger := c.Meta.StreamByName(metadata.LeaseLedger)
		if ledger == nil {
			return &pb.LeaseResponse{Failure: &pb.LeaseFailure{Code: codeNoTable}}, nil
		}
		r, err := call(ctx, c, metadata.LeaderNode(ledger.Shard(0)), pb.DataClient.Lease, request)
		if err == nil && r.Error != pb.ErrorKind_ERROR_KIND_NONE {
			return nil, errors.New(r.Detail)
		}
		return r, err
	}
}

func stateOf(m *pb.Mapping) *MappingState {
	return &MappingState{
		Function: m.Settings.GetFunction(), Qualifier: m.Settings.GetQualifier(), OnFailure: m.Settings.GetOnFailure(),
		Enabled: m.Enabled, Unpacks: m.Settings.GetUnpacks(),
	}
}

type mapping struct {
	*Consumer
	stream *metadata.Stream
	stored *pb.Mapping
	evidence
}

type StreamMapping struct {
	Stream  *metadata.Stream
	Mapping *pb.Mapping
}

// LastResults returns the LastResult of each mapping. It reads no checkpoints of other mappings.
func (c Cluster) LastResults(ctx context.Context, store ownstore.Store, some []StreamMapping) (results []string) {
	if len(some) == 0 {
		return nil
	}
	var list []*mapping
	for _, m := range some {
		n := &Consumer{Name: m.Mapping.Id, Kind: Mapping, Stream: m.Stream.Name}
		list = append(list, &mapping{Consumer: n, stream: m.Stream, stored: m.Mapping})
	}
	nowMs := c.measureReaders(ctx, c.loadMappings(ctx, store, list, true), "")
	for _, n := range list {
		n.facts.nowMs = nowMs
		n.account(c.Meta)
		n.judge(c.Meta)
		results = append(results, n.LastResult())
	}
	return results
}

func locateMappings(ctx context.Context, c Cluster, all []delivery) (readers []*Consumer, observe func()) {
	var list []*mapping
	for _, d := range all {
		list = append(list, &mapping{Consumer: d.Consumer, stream: d.stream, stored: metadata.MappingByID(d.stream.Stream, d.ID)})
	}
	return c.loadMappings(ctx, c.OwnStore(), list, len(list) == 1), func() {
		for _, n := range list {
			n.account(c.Meta)
		}
	}
}

func recallMapping(_ *metadata.View, d delivery) {
	d.Mapping = stateOf(metadata.MappingByID(d.stream.Stream, d.ID))
}

// loadMappings sets the shards and the progress of mappings, and returns the mappings whose position it knows. With oneByOne, it
// loads each mapping's checkpoints with a call of its own, which suits a few mappings out of many. Otherwise it loads the
// checkpoints of all mappings at once.
func (c Cluster) loadMappings(ctx context.Context, store ownstore.Store, list []*mapping, oneByOne bool) (located []*Consumer) {
	if len(list) == 0 {
		return nil
	}
	var nowMs int64
	timed := ownstore.Store(func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		r, err := store(ctx, request)
		nowMs = r.GetNowMs()
		return r, err
	})
	var all map[string]checkpoints.Shards
	assigned, err := assignments.Store(timed).All(ctx, metadata.LevelOf(c.Meta.Brokers))
	if err == nil && !oneByOne {
		all, err = checkpoints.Store(timed).Load(ctx, "")
	}
	for _, n := range list {
		if err == nil && oneByOne {
			all, err = checkpoints.Store(timed).Load(ctx, n.Name)
		}
		n.Mapping = stateOf(n.stored)
		if err != nil {
			n.Problem = err.Error()
			continue
		}
		n.nowMs = nowMs
		n.locate(c.Meta, all[n.Name].OfGeneration(n.stored.Generation), assigned[n.Name])
		located = append(located, n.Consumer)
	}
	return located
}

func (n *mapping) locate(m *metadata.View, saved checkpoints.Shards, assignment assignments.Assignment) {
	sum := saved.Summary()
	n.saved, n.assignment = saved, assignment
	p := &MappingProgress{
		Handled: sum.Totals.Handled, Filtered: sum.Totals.Filtered, Discarded: sum.Totals.Discarded, Expired: sum.Totals.Expired,
		Error: ownWords(sum.Error), ErrorMs: sum.Error.GetAtMs(), Stopped: metadata.ConsumersStopped(n.stream.Stream),
	}
	if sum.Error != nil {
		p.saved = saved
	}
	p.lastFailures = n.failures()
	if metadata.MappingRuns(n.stream.Stream, n.stored) && !m.DeliveriesWait() {
		p.FailingShards = sum.FailingShards
	}
	for _, c := range saved {
		p.NotJSON += c.Totals.GetNotJson()
		p.Skipped += c.Totals.GetSkipped()
		p.HandledMs, p.FilteredMs = max(p.HandledMs, c.HandledMs), max(p.FilteredMs, c.FilteredMs)
		p.DiscardedMs, p.ExpiredMs = max(p.DiscardedMs, c.DiscardedMs), max(p.ExpiredMs, c.ExpiredMs)
		p.automaticDiscardMs = max(p.automaticDiscardMs, checkpoints.LastAutomaticDiscard(c))
		if c.LastFailureRecord != "" {
			p.FailureRecords = append(p.FailureRecords, FailureRecord{c.Shard, c.DiscardedMs, withoutResponse(c.LastFailureRecord)})
		}
	}
	slices.SortFunc(p.FailureRecords, func(a, b FailureRecord) int {
		return cmp.Or(cmp.Compare(b.AtMs, a.AtMs), cmp.Compare(a.Shard, b.Shard))
	})
	p.FailureRecords = p.FailureRecords[:min(len(p.FailureRecords), shownFailures)]
	n.Mapping.Progress, n.Workers = p, min(1, len(assignment.Owner))

	for _, shard := range listed(n.stream) {
		c := saved[shard.Number]
		row := rowAt(shard, metadata.MappingPosition(n.stored, c, shard))
		if row.State != Finished && p.FailingShards > 0 && c.GetError().GetFailures() > 0 {
			row.State, row.Error = Started, ownWords(c.Error)
			row.FailingBatches = failingBatches(c)
			p.FailingBatches = append(p.FailingBatches, row.FailingBatches...)
		}
		n.Shards = append(n.Shards, row)
	}
	p.FailingBatches = p.FailingBatches[:min(len(p.FailingBatches), shownFailures)]
}

func offsetText(offset uint64) string { return "offset " + strconv.FormatUint(offset, 10) }

func mappingProgress(ctx context.Context, c Cluster, s *metadata.Stream, id string) (map[uint32]uint64, *OutOfOrder) {
	saved, err := c.Checkpoints().Load(ctx, id)
	if err != nil {
		return nil, nil
	}
	m, positions := metadata.MappingByID(s.Stream, id), make(map[uint32]uint64)
	for _, shard := range listed(s) {
		positions[shard.Number] = metadata.MappingPosition(m, saved[id][shard.Number], shard)
	}
	return positions, mappingOutOfOrder(m, saved[id])
}

// mappingOutOfOrder returns an upper bound of the records that a mapping has finished beyond its checkpoints. A lane is one of
// the concurrent calls for a shard (the parallelization factor). While one lane retries a batch, the checkpoint stays, but the
// other lanes may finish their batches. So each failing shard counts with a full batch for each lane.
func mappingOutOfOrder(m *pb.Mapping, saved map[uint32]*pb.MappingCheckpoint) *OutOfOrder {
	o, s := &OutOfOrder{}, m.GetSettings()
	for _, c := range saved {
		if s.GetLanes() > 1 && c.GetGeneration() == m.GetGeneration() && c.GetError().GetFailures() > 0 {
			o.Records += uint64(s.Lanes) * uint64(s.BatchSize)
			o.Failed = true
		}
	}
	return o
}
