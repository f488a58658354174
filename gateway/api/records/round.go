package records

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A round sends the groups of one or more puts to their leaders: one batch for each shard, in one Append for each node.
type round struct {
	c      *operation.Call // of the first put
	m      *metadata.View
	v      *metadata.Stream
	client context.Context

	isShortOfCPU atomic.Bool // a leader has said so
}

// A shardBatch has the groups of a round that go to one shard.
type shardBatch struct {
	groups []*putGroup // at most one of each put
	batch  stream.Batch
	sizes  []uint32 // of the records, for a leader that has shard limits and can't read an encrypted batch
}

// send records the outcome of each group of the puts. These must have built their groups for v, and have one data key.
// It reports whether a leader is short of CPU.
func send(c *operation.Call, m *metadata.View, v *metadata.Stream, puts []*put) bool {
	r := &round{c: c, m: m, v: v, client: c.Client}
	if len(puts) > 1 { // a client that disconnects must not fail the others
		r.client = context.WithoutCancel(c.Client)
	}
	batches := r.encode(puts)
	for _, p := range puts {
		transport.PutBuffer(p.plain)
		p.plain = nil
	}
	r.appendAll(batches)
	return r.isShortOfCPU.Load()
}

// appendAll calls the batches' nodes in parallel.
func (r *round) appendAll(batches []shardBatch) {
	var others sync.WaitGroup
	defer others.Wait()
	left := len(batches)
	for ofNode := range runs(batches, func(a, b shardBatch) bool { return a.groups[0].node == b.groups[0].node }) {
		left -= len(ofNode)
		if left == 0 {
			r.appendAt(ofNode)
		} else {
			others.Go(func() { r.appendAt(ofNode) })
		}
	}
}

// runs divides a slice into runs of elements that belong together.
func runs[T any](all []T, together func(a, b T) bool) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for len(all) > 0 {
			n := 1
			for n < len(all) && together(all[0], all[n]) {
				n++
			}
			if !yield(all[:n]) {
				return
			}
			all = all[n:]
		}
	}
}

// encode returns the batches to store, sorted by node.
func (r *round) encode(puts []*put) []shardBatch {
	first := puts[0]
	groups := make([]*putGroup, 0, len(puts)*len(first.groups))
	for _, p := range puts {
		for i := range p.groups {
			groups = append(groups, &p.groups[i])
		}
	}
	slices.SortFunc(groups, func(a, b *putGroup) int { return a.route - b.route })
	batches := make([]shardBatch, 0, min(len(groups), len(r.v.Routes)))
	var e encoder
	defer e.release()
	for ofShard := range runs(groups, func(a, b *putGroup) bool { return a.route == b.route }) {
		plain := e.merge(ofShard)
		b := shardBatch{groups: ofShard, batch: e.seal(plain, first)}
		if first.key != nil && r.m.Broker(ofShard[0].node).GetShardLimits() {
			for size := range plain.Sizes() {
				b.sizes = append(b.sizes, uint32(size))
			}
		}
		batches = append(batches, b)
	}
	slices.SortFunc(batches, func(a, b shardBatch) int { return cmp.Compare(a.groups[0].node, b.groups[0].node) })
	return batches
}

// appendAt sends batches that share a node in one Append, and records the outcomes of their groups.
func (r *round) appendAt(batches []shardBatch) {
	results, err := r.call(batches)
	for i, b := range batches {
		if err != nil {
			for _, g := range b.groups {
				g.kind, g.detail = operation.KindOf(err), err.Error()
			}
			continue
		}
		result := results[i]
		base := stream.Offset(result.BaseOffset)
		for _, g := range b.groups {
			g.kind, g.detail, g.admitted = stream.Kind(result.Error), result.Detail, int(result.Admitted)
			// A leader returns Unavailable and Offline only before it appends. After any other error, the batch may be stored.
			g.doubt = g.kind != stream.Unavailable && g.kind != stream.Offline
			g.base, g.second = base, result.ArrivalMs/1000
			base += stream.Offset(g.count)
		}
	}
}

// call returns one result for each batch. The batches then belong to the broker.
func (r *round) call(batches []shardBatch) ([]*pb.AppendResult, error) {
	const op = "gateway.append"
	node := batches[0].groups[0].node
	if node == "" {
		return nil, stream.Errorf(stream.Offline, op, "no leader")
	}
	data, err := r.c.Leaders.Broker(r.m, node)
	if err != nil {
		return nil, err
	}
	request := &pb.AppendRequest{Batches: make([]*pb.ShardBatch, len(batches))}
	messages, shards := make([]pb.ShardBatch, len(batches)), make([]pb.ShardRef, len(batches))
	note := &leaders.NodeCall{Node: node, Stream: r.v, Shards: make([]uint32, len(batches))}
	for i, b := range batches {
		first, message := b.groups[0], &messages[i]
		shards[i].StreamId, shards[i].Shard = r.v.Id, first.number
		message.Shard, message.Batch, message.Sizes = &shards[i], b.batch, b.sizes
		message.Repeat, message.Part = first.repeat, first.part
		request.Batches[i], note.Shards[i] = message, first.number
		for _, g := range b.groups {
			g.sent, g.doubt = true, true
		}
	}
	ctx, cancel := context.WithDeadline(r.client, r.c.Deadline) // and not c.Context, which most puts never create
	note.Cancel = cancel
	r.c.Leaders.Begin(r.m, note)
	response, err := data.Append(ctx, request)
	if err := r.c.Leaders.End(note, err); err != nil {
		return nil, err
	}
	if len(response.Results) != len(batches) {
		return nil, stream.Errorf(stream.Internal, op, "%d results for %d batches", len(response.Results), len(batches))
	}
	if response.ShortOfCpu {
		r.isShortOfCPU.Store(true)
	}
	return response.Results, nil
}
