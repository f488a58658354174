package tail

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// leaderWait limits each step of a poll, so that a silent leader does not stop the other shards.
	leaderWait = 2 * time.Second
	// readWidth is how many shards a poll reads at a time.
	readWidth = 4
)

func (s *shard) ref() *pb.ShardRef { return &pb.ShardRef{StreamId: s.StreamId, Shard: s.Number} }

// askLeaders makes one Progress call per leader, and returns the answers by shard number.
func (p *poll) askLeaders(shards []*shard, complete func(*shard, *pb.ProgressQuery)) map[uint32]*pb.ShardProgress {
	byNode := make(map[string][]*pb.ProgressQuery)
	for _, s := range shards {
		node, q := metadata.LeaderNode(s.Shard), &pb.ProgressQuery{Shard: s.ref()}
		complete(s, q)
		byNode[node] = append(byNode[node], q)
	}
	ctx, cancel := context.WithTimeout(p.call.Context(), leaderWait)
	defer cancel()
	answers := make(map[uint32]*pb.ShardProgress, len(shards))
	var mu sync.Mutex // guards answers
	var wg sync.WaitGroup
	for node, queries := range byNode {
		wg.Go(func() {
			var response *pb.ProgressResponse
			if data, err := p.call.Leaders.Broker(p.view, node); err == nil {
				response, _ = data.Progress(ctx, &pb.ProgressRequest{Shards: queries}) // an error leaves all queries unanswered
			}
			unanswered := &pb.ShardProgress{Problem: "No leader is ready."}
			mu.Lock()
			defer mu.Unlock()
			for i, q := range queries {
				answers[q.Shard.Shard] = unanswered
				if i < len(response.GetShards()) && response.Shards[i].Problem == "" {
					answers[q.Shard.Shard] = response.Shards[i]
				}
			}
		})
	}
	wg.Wait()
	return answers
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
		if slots <- struct{}{}; cost.Load() >= maxCost || ctx.Err() != nil {
			break
		}
		p.cursor.turn = uint64(s.Number) + 1
		c := p.call.Fork()
		c.Deadline, _ = ctx.Deadline() // OnceAtLeader takes its limit from here
		wg.Go(func() {
			defer func() { <-slots }()
			bytes, err := p.read(ctx, c, s, bytesPerRecord*int(s.share))
			cost.Add(int64(bytes))
			if err != nil {
				s.problem = cmp.Or(c.Fail(err, operation.SubjectOf(p.target(s))).Message, "The read failed.")
			}
		})
	}
	wg.Wait()
	p.cost += int(cost.Load())
	got := 0
	for _, s := range shards {
		got += len(s.records)
	}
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
func (p *poll) read(ctx context.Context, c *operation.Call, s *shard, maxBytes int) (cost int, err error) {
	var answer shardread.Response
	large := c.ReadMemory.LargeBatch(c.Owner, false)
	defer large.Release()
	err = c.OnceAtLeader(p.view, p.target(s).ID(), func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		request := shardread.Request{Shard: p.target(s).ID(), From: s.next, Records: int(s.share), Bytes: maxBytes, Large: large}
		request.Counted = true
		answer, err = shardread.Read(ctx, data, request)
		return 0, "", err
	})
	if err != nil {
		return 0, err
	}
	cost = answer.Size()
	run, err := answer.Open(s.next, shardread.Limits{Records: int(s.share), Epoch: s.Epoch}, func(b stream.Batch) (stream.Batch, error) {
		return c.Keys.Decrypt(ctx, p.view, p.stream, b)
	})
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
