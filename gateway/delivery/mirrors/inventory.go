package mirrors

import (
	"context"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// inventoryCalls limits the calls to brokers that one inventory makes at a time.
const inventoryCalls = 8

// Survey is the part of the console's overview.Survey that an inventory needs.
type Survey interface {
	LagCluster(*metadata.View) lag.Cluster
	LeaseTables(context.Context) (lag.LeaseTables, error)
}

// Inventory lists the consumers of a stream for its mirrors at other sites. It reads each position during the call, and
// from linearizable metadata, because a standby consumer must follow a rewind.
func Inventory(c *operation.Call, survey Survey, name string) (*source.Inventory, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil {
		return nil, failure
	}
	v, w := t.Stream, viewer{c, t.Metadata, t.Stream}
	inventory := &source.Inventory{
		CreatedMs:       v.CreatedMs,
		MirrorID:        v.Mirror.GetId(),
		RecoveryAgeMs:   recoveryAgeMs(v, c.Clock.NowMs()),
		MaxBytes:        metadata.SizeLimit(v.Stream),
		WithinLimit:     v.LastTrim.GetForMaxBytes() == 0,
		FanOutConsumers: []string{},
		HasPolicy:       v.Policy != "" && w.seesAll(mirrorcheck.MissingPolicy),
		Hidden:          slices.DeleteFunc(mirrorcheck.MissingKinds(), w.seesAll),
	}
	if v.Mirror != nil {
		shown, _ := describe(c, v)
		inventory.Stalled = shown[0].IsStalled()
	}
	inventory.ConsumersStopped = metadata.ConsumersStopped(v.Stream)
	if w.seesAll(mirrorcheck.MissingFanOut) {
		for _, consumer := range v.Consumers {
			inventory.FanOutConsumers = append(inventory.FanOutConsumers, consumer.Name)
		}
	}
	deliveries := slices.DeleteFunc(t.Metadata.Deliveries(v), func(d metadata.Delivery) bool { return !w.seesDelivery(d) })
	inventory.Deliveries = withPositions(c, survey.LagCluster(t.Metadata), t, deliveries)

	tables, err := survey.LeaseTables(c.Context())
	if err != nil {
		inventory.Unreadable = []string{mirrorcheck.MissingTable}
	}
	visible := func(shared []string) []string {
		return slices.DeleteFunc(append([]string{}, shared...), func(table string) bool { return !w.seesTable(table) })
	}
	inventory.LeaseTables, inventory.AmbiguousTables = visible(tables.Of[name]), visible(tables.Ambiguous[name])
	inventory.UnassignedTables = visible(tables.Unassigned)
	inventory.Definitions = new(w.definitions())
	return inventory, nil
}

// Definitions returns an inventory that has only the definitions. It needs neither shard leaders nor the lease store.
func Definitions(c *operation.Call, name string) (*source.Inventory, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil {
		return nil, failure
	}
	w := viewer{c, t.Metadata, t.Stream}
	return &source.Inventory{
		CreatedMs:   t.Stream.CreatedMs,
		MirrorID:    t.Stream.Mirror.GetId(),
		Hidden:      slices.DeleteFunc(mirrorcheck.MissingKinds(), w.seesAll),
		Definitions: new(w.definitions()),
	}, nil
}

// recoveryAgeMs returns the time since a recovery or a restore last gave used offsets to new records, or nil.
func recoveryAgeMs(v *metadata.Stream, nowMs int64) *int64 {
	var lastMs int64
	for _, sh := range v.Shards {
		for _, recovery := range sh.Recoveries {
			if recovery.BehindEnd {
				lastMs = max(lastMs, recovery.AtMs)
			}
		}
	}
	if lastMs == 0 {
		return nil
	}
	return new(max(0, nowMs-lastMs))
}

// withPositions reads the position of each consumer in each shard. It reports them as sequence numbers, because offsets
// differ between the sites.
func withPositions(c *operation.Call, cluster lag.Cluster, t leaders.Target, deliveries []metadata.Delivery) []source.Delivery {
	offsets := make([]map[uint32]uint64, len(deliveries))
	beyond := make([]*lag.OutOfOrder, len(deliveries))
	ctx := c.Context()
	finishing := finishingDeliveries(ctx, cluster, deliveries)
	parallel.Each(deliveries, inventoryCalls, func(i int, d metadata.Delivery) { offsets[i], beyond[i] = cluster.Progress(ctx, t.Stream, d) })

	shards := slices.DeleteFunc(slices.Clone(t.Stream.Shards), func(sh *pb.Shard) bool { return !metadata.IsListed(sh) })
	all := make([]source.Delivery, len(deliveries))
	for i, d := range deliveries {
		all[i] = source.Delivery{Kind: d.Kind, Name: d.Name, Standby: d.Standby, Positions: make([]source.ShardPosition, len(shards))}
		all[i].OutOfOrder, all[i].Paused = beyond[i], d.Paused
		all[i].Finishing = finishing[d.ID]
	}
	parallel.Each(shards, inventoryCalls, func(j int, sh *pb.Shard) {
		fork, target := c.Fork(), t
		target.Shard = sh
		for i := range all {
			var after string
			if offset, known := offsets[i][sh.Number]; known {
				after = reportedPosition(fork, target, offset)
			}
			all[i].Positions[j] = source.ShardPosition{Shard: sh.Number, After: after, Unknown: after == ""}
		}
	})
	return all
}

// reportedPosition is like numberBefore, but needs no call for a finished shard.
func reportedPosition(c *operation.Call, t leaders.Target, offset uint64) string {
	if sh := t.Shard; sh.Mirrored && offset > 0 && metadata.EndsAt(sh, offset) {
		return stream.EndSequence(sh.Number, max(metadata.CreatedSecond(sh), sh.RenewedS), 0).String()
	}
	return numberBefore(c, t, offset)
}

// numberBefore returns a sequence number after which the record at an offset comes, or "" if the shard is unreadable.
// Only a position inside a mirrored or promoted shard needs a call. If such a shard has no record left from which to
// tell the number, the result is the shard's StartingSequenceNumber.
//
// A shard's own records have numbers that follow from their offsets. Copied records keep the source's numbers, so only the
// shard leader or the metadata of a trim knows them. At the end of a promoted shard, the next record will be its own, so the
// number can be computed even if no record is left.
func numberBefore(c *operation.Call, t leaders.Target, offset uint64) string {
	sh, next := t.Shard, stream.Offset(offset)
	if !sh.Mirrored || offset == 0 {
		return stream.ContinuationSequence(sh.Number, metadata.CreatedSecond(sh), next, 0).String()
	}
	if n, ok := stream.ParseExactSequence(metadata.TrimmedCopyBefore(sh, offset)); ok {
		n.Behind = true
		return n.String()
	}
	number, failure := records.NumberBefore(c, t, next)
	if failure != nil {
		return ""
	}
	if n, _ := stream.ParseExactSequence(number); n.Behind || !sh.Promoted {
		return number
	}
	end, failure := records.Position(c, t, kinesis.ShardIteratorTypeLatest, nil, nil)
	switch {
	case failure != nil:
		return ""
	case next < end:
		return number
	}
	return stream.ContinuationSequence(sh.Number, metadata.PromotedSecond(sh), next, 0).String() // the next put has this offset
}
