package tail

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	pb "shardstream/proto/shardstream/v1"
)

// This file makes the calls of one poll to the shard leaders. Each adds to the poll's cost, which is counted in bytes.

const (
	// leaderWait limits each step of a poll, so that a silent leader does not stop the other shards.
	leaderWait = 2 * time.Second
	// readWidth is how many shards a poll reads at a time.
	readWidth = 4
)

// askLeaders makes one Progress call per leader. complete fills in the query for each shard. The Problem of a response can name
// nodes, so it must not be shown to the user.
func (p *poll) askLeaders(shards []*shard, complete func(*shard, *pb.ProgressQuery)) map[*pb.Shard]*pb.ShardProgress {
	ctx, cancel := context.WithTimeout(p.call.Context(), leaderWait)
	defer cancel()
	byListed := make(map[*pb.Shard]*shard, len(shards))
	for _, s := range shards {
		byListed[s.Shard] = s
	}
	data := func(_ context.Context, node string) (pb.DataClient, error) {
		return p.call.Leaders.Broker(p.view, node)
	}
	cluster := lag.Cluster{Meta: p.view, Data: data}
	return cluster.Ask(ctx, slices.Collect(maps.Keys(byListed)), func(s *pb.Shard, q *pb.ProgressQuery) { complete(byListed[s], q) })
}

// readAll reads the shards in order until it reaches maxCost, and passes the turn to the next shard.
func (p *poll) readAll(shards []*shard) error {
	p.cursor.pace = 0
	if len(shards) == 0 {
		return nil
	}
	memory := p.call.ReadMemory.Reads.For(p.call.Owner)
	if err := memory.Acquire(p.call.Context(), answerBytes); err != nil {
		return err
	}
	defer memory.Release(answerBytes)
	ctx, cancel := context.WithTimeout(p.call.Context(), leaderWait)
	defer cancel()
	total := 0
	for _, s := range shards {
		total += int(s.share)
	}
	bytesPerRecord := max(1, p.call.Payer().ReadLimit(answerBytes)/total)
	var cost atomic.Int64
	var wg sync.WaitGroup
	slots := make(chan struct{}, readWidth)
	for _, s := range shards {
		slots <- struct{}{}
		if cost.Load() >= maxCost || ctx.Err() != nil {
			break
		}
		p.cursor.turn = uint64(s.Number) + 1
		wg.Go(func() {
			defer func() { <-slots }()
			bytes, err := p.read(ctx, s, bytesPerRecord*int(s.share))
			cost.Add(int64(bytes))
			if err != nil {
				s.problem = cmp.Or(p.call.Fail(err, operation.SubjectOf(p.target(s))).Message, "The read failed.")
			}
		})
	}
	wg.Wait()
	p.cost += int(cost.Load())
	got := 0
	for _, s := range shards {
		got += len(s.records)
	}
	// The poll got fewer records than planned although it read many bytes, so their size was the limit.
	if got < total && cost.Load() >= answerBytes/2 {
		p.cursor.pace = uint64(max(got, minPace))
	}
	return nil
}

func (p *poll) target(s *shard) leaders.Target {
	return leaders.Target{Metadata: p.view, Stream: p.stream, Shard: s.Shard, Account: p.view.Cluster.AccountId}
}

// read sets s.records and s.readTo. The cost is the unpacked size of the leader's batches or the weight of the
// records, whichever is larger.
func (p *poll) read(ctx context.Context, s *shard, maxBytes int) (cost int, err error) {
	buffer := reader.Buffer{Unpooled: true}
	defer buffer.Release()
	query := reader.Query{
		From: s.next, Payment: reader.PayLater,
		Fetch: reader.Size{Records: int(s.share), Bytes: maxBytes},
		Cut:   reader.Size{Records: int(s.share)},
	}
	run, err := p.call.Reader(p.stream.Name).Read(ctx, p.target(s), query, &buffer)
	cost = run.Fetched
	if err != nil {
		return cost, err
	}
	s.readTo = run.End // stays only if the page has no records
	weight := 0
	for _, b := range run.Batches {
		for o, stored := range b.Records() {
			if p.cursor.replay && b.Origin(o).ArrivalMs < p.cursor.fromMs { // the replay began before its time had come
				continue
			}
			if uint64(o) >= run.From && uint64(o) < run.End && weight < maxBytes {
				r := newRecord(s.Shard, b.Origin(o), stored)
				s.records, s.readTo = append(s.records, r), uint64(o)+1
				weight += r.weight()
			}
		}
	}
	return max(cost, run.Uncompressed, weight), nil
}
