package rounds

import (
	"context"
	"slices"
	"sync"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// pollTimeout limits how long a silent broker delays the shards of the other brokers.
	pollTimeout = 2 * time.Second
	// shardsPerPoll is below the number of arrival times that a broker reads from its disk for one call.
	shardsPerPoll = 500
)

// poll returns a channel's backlogs.
func (w *worker) poll(ctx context.Context, m *metadata.View, v *metadata.Stream, c *pb.Channel) (backlogs []backlog) {
	var mu sync.Mutex
	asked := make(questions)
	asked.add(v, c, func(b backlog) {
		mu.Lock()
		defer mu.Unlock()
		backlogs = append(backlogs, b)
	})
	w.ask(ctx, m, asked)
	return backlogs
}

// cursor is a channel's next offset in a shard.
type cursor struct {
	shard    *pb.Shard
	offset   uint64
	atOldest bool // see metadata.ChannelStartsAtOldest
}

// questions has the functions that want the backlog after each cursor. The idle channels of a stream
// have the same cursors, and so share their questions.
type questions map[cursor][]func(backlog)

// add asks for a channel's backlogs. ask may call found concurrently.
func (q questions) add(v *metadata.Stream, c *pb.Channel, found func(backlog)) {
	for _, sh := range v.Shards {
		if metadata.LeaderNode(sh) != "" && metadata.IsListed(sh) && !metadata.ChannelDone(c, sh) {
			at := cursor{sh, metadata.ChannelStart(c, sh), metadata.ChannelStartsAtOldest(c, sh)}
			q[at] = append(q[at], found)
		}
	}
}

// ask passes the questions to the leaders. It omits the shards whose leaders do not answer, or do not
// know their high watermark for certain yet (D7). It returns the nodes that have not answered.
func (w *worker) ask(ctx context.Context, m *metadata.View, q questions) (silent []string) {
	byNode := make(map[string][]cursor)
	for at := range q {
		node := metadata.LeaderNode(at.shard)
		byNode[node] = append(byNode[node], at)
	}
	var mu sync.Mutex // guards silent
	var asking sync.WaitGroup
	for node, all := range byNode {
		asking.Go(func() {
			for cursors := range slices.Chunk(all, shardsPerPoll) {
				response, err := w.progress(ctx, m, node, cursors)
				if err != nil || len(response.Shards) != len(cursors) {
					w.Log.Debug("a broker did not report the ends of its shards", "node", node, "error", err)
					mu.Lock()
					silent = append(silent, node)
					mu.Unlock()
					return
				}
				for i, p := range response.Shards {
					if cursors[i].atOldest && len(p.Readers) == 1 {
						p.Readers[0].Offset = max(p.Readers[0].Offset, p.Start)
					}
					if b, ok := backlogOf(cursors[i].shard, p, response.NowMs); ok {
						for _, found := range q[cursors[i]] {
							found(b)
						}
					}
				}
			}
		})
	}
	asking.Wait()
	return silent
}

func (w *worker) progress(ctx context.Context, m *metadata.View, node string, cursors []cursor) (*pb.ProgressResponse, error) {
	data, err := w.Broker(m, node)
	if err != nil {
		return nil, err
	}
	queries := make([]*pb.ProgressQuery, len(cursors))
	for i, at := range cursors {
		queries[i] = &pb.ProgressQuery{Shard: &pb.ShardRef{StreamId: at.shard.StreamId, Shard: at.shard.Number}, Offsets: []uint64{at.offset}, SpanBytes: rangeBytes}
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	return data.Progress(ctx, &pb.ProgressRequest{Shards: queries, LazyStart: true})
}

// backlogOf returns false if the shard has no backlog, or if its leader has a problem.
// If all records of the backlog have expired, its range covers them and is urgent, so that a round counts them as expired.
func backlogOf(sh *pb.Shard, p *pb.ShardProgress, nowMs int64) (backlog, bool) {
	if len(p.Readers) != 1 || p.Readers[0].Offset >= p.HighWatermark {
		return backlog{}, false
	}
	r := p.Readers[0]
	next := &pb.ChannelRange{Shard: sh.Number, Start: r.Offset, End: min(r.SpanEnd, p.HighWatermark), FirstMs: r.ArrivalMs, Recoveries: uint32(len(sh.Recoveries))}
	expired := p.Start >= p.HighWatermark
	if expired {
		next.End, next.FirstMs = p.HighWatermark, nowMs
	}
	urgent := expired || sh.Sealed || next.End < p.HighWatermark || r.SpanBytes >= rangeBytes
	return backlog{next: next, bytes: r.SpanBytes, urgent: urgent, estimated: r.Estimated}, next.Start < next.End
}
