package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

// follower reads one shard from its beginning until the shard ends or ctx does. If the shard
// ends, it returns the child shards.
type follower func(ctx context.Context, reader, shard string) (children []string)

// followAll reads all shards of the stream. It starts a child shard as soon as one of the child's
// parents has been read to the end.
func (l *Load) followAll(ctx context.Context, reader string, follow follower) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	begun := make(map[string]bool)
	var begin func(shard string)
	begin = func(shard string) {
		mu.Lock()
		defer mu.Unlock()
		if begun[shard] {
			return
		}
		begun[shard] = true
		wg.Go(func() {
			for _, child := range follow(ctx, reader, shard) {
				begin(child)
			}
		})
	}
	for _, s := range l.listShards(ctx, 0) {
		if s.ParentShardId == nil {
			begin(*s.ShardId)
		}
	}
}

// pollShard implements follower with GetRecords.
func (l *Load) pollShard(ctx context.Context, reader, shard string) []string {
	r := judge.Reading{Reader: reader, Shard: shard, From: judge.TrimHorizon}
	defer func() { l.rec.reading(r) }()
	p := &position{l: l, r: &r, n: rand.Int()}
	for ctx.Err() == nil {
		ended, children := p.step(ctx)
		if ended {
			return children
		}
		wait.For(ctx, l.paced(50*time.Millisecond))
	}
	return nil
}

// position is the progress of a reader in a shard.
type position struct {
	l        *Load
	r        *judge.Reading
	n        int // increases with each step, and selects the gateway
	iterator *string
	last     string // sequence number of the last record
}

// step makes one GetRecords call, and first gets an iterator if necessary. After an error, the next
// step continues after the last record.
func (p *position) step(ctx context.Context) (ended bool, children []string) {
	p.n++
	k := p.l.client(p.n)
	one, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	called, served := time.Now(), false
	defer func() {
		if ctx.Err() == nil {
			p.l.cfg.Observe("reads of "+p.r.Shard+" by "+p.r.Reader, p.l.cfg.Stream+"/"+p.r.Shard, called, served)
		}
	}()
	if p.iterator == nil {
		in := &kinesis.GetShardIteratorInput{StreamName: &p.l.cfg.Stream, ShardId: &p.r.Shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		switch {
		case p.last != "":
			in.ShardIteratorType, in.StartingSequenceNumber = types.ShardIteratorTypeAfterSequenceNumber, &p.last
		case p.r.From == judge.Latest:
			in.ShardIteratorType = types.ShardIteratorTypeLatest
		case p.r.From == judge.AtSequence:
			in.ShardIteratorType, in.StartingSequenceNumber = types.ShardIteratorTypeAtSequenceNumber, &p.r.Sequence
		case p.r.From == judge.AfterSequence:
			in.ShardIteratorType, in.StartingSequenceNumber = types.ShardIteratorTypeAfterSequenceNumber, &p.r.Sequence
		case p.r.From == judge.AtTimestamp:
			in.ShardIteratorType, in.Timestamp = types.ShardIteratorTypeAtTimestamp, aws.Time(time.UnixMilli(p.r.TimestampMs))
		}
		if p.last == "" {
			p.r.Started = p.l.Now()
		}
		out, err := k.GetShardIterator(one, in)
		if err != nil {
			p.l.readFailed(ctx, "GetShardIterator of "+p.r.Shard, err)
			return false, nil
		}
		p.iterator = out.ShardIterator
	}
	asked := p.l.Now()
	out, err := k.GetRecords(one, &kinesis.GetRecordsInput{ShardIterator: p.iterator})
	refused, _ := judgeError(err) // such as for a shard's limits
	served = err == nil || refused
	if err != nil {
		if !isExpired(err) {
			p.l.readFailed(ctx, "GetRecords of "+p.r.Shard, err)
		}
		// LATEST would now be a later position, so keep the iterator until a record arrives.
		if p.last != "" || p.r.From != judge.Latest || isExpired(err) {
			p.iterator = nil
		}
		return false, nil
	}
	p.take(out.Records)
	if aws.ToInt64(out.MillisBehindLatest) == 0 {
		p.r.CaughtUp = append(p.r.CaughtUp, judge.CaughtUp{Asked: asked, Records: len(p.r.Records)})
	}
	p.iterator = out.NextShardIterator
	if p.iterator != nil {
		return false, nil
	}
	for _, c := range out.ChildShards {
		children = append(children, *c.ShardId)
	}
	if len(children) == 0 {
		p.l.rec.complain("GetRecords", p.r.Shard+" ended without children")
	}
	return true, children
}

func (p *position) take(records []types.Record) {
	now := p.l.Now()
	for _, r := range records {
		p.r.Records = append(p.r.Records, judge.Record{
			Sequence: *r.SequenceNumber, Key: *r.PartitionKey, Value: shortened(r.Data), At: now,
			ArrivalMs: r.ApproximateArrivalTimestamp.UnixMilli(),
		})
		p.last = *r.SequenceNumber
	}
}

func isExpired(err error) bool {
	var e *types.ExpiredIteratorException
	return errors.As(err, &e)
}

// readFailed reports an error as a complaint if it blames the client.
func (l *Load) readFailed(ctx context.Context, what string, err error) {
	if _, complaint := judgeError(err); complaint != "" && ctx.Err() == nil {
		l.rec.complain(what, complaint)
	}
}

// glance makes short readings at random shards and positions until ctx ends.
func (l *Load) glance(ctx context.Context) {
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, 0x61a9ce))
	var shards []types.Shard
	arrivals := make(map[string]int64) // by shard: arrival time of a record that was read, Unix ms
	for n := 0; ctx.Err() == nil; n++ {
		wait.For(ctx, l.paced(200*time.Millisecond))
		if len(shards) == 0 || !l.cfg.Quiet {
			shards = l.listShards(ctx, n)
		}
		if len(shards) == 0 {
			continue
		}
		shard := *shards[rnd.IntN(len(shards))].ShardId
		r := judge.Reading{Reader: fmt.Sprintf("glance %d", n), Shard: shard, From: judge.From(rnd.IntN(5))}
		known := l.rec.sample(shard, rnd)
		switch r.From {
		case judge.AtSequence, judge.AfterSequence:
			if r.Sequence = known; known == "" {
				continue
			}
		case judge.AtTimestamp:
			// The cluster must accept a time that it has returned, even if its clocks now show an earlier
			// time.
			if r.TimestampMs = arrivals[shard]; r.TimestampMs == 0 {
				continue
			}
			r.TimestampMs -= rnd.Int64N(1000)
		}
		p := &position{l: l, r: &r, n: n}
		for range 1 + rnd.IntN(20) {
			if ended, _ := p.step(ctx); ended || ctx.Err() != nil {
				break
			}
			wait.For(ctx, l.paced(20*time.Millisecond))
		}
		if r.Started != 0 {
			l.rec.reading(r)
		}
		if len(r.Records) > 0 {
			arrivals[shard] = r.Records[rnd.IntN(len(r.Records))].ArrivalMs
		}
	}
}

// sample returns the sequence number of a record that was recently acknowledged in a shard,
// "" if there is none.
func (r *recorder) sample(shard string, rnd *rand.Rand) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	skip := rnd.IntN(200)
	found := ""
	for i := len(r.puts) - 1; i >= 0 && i > len(r.puts)-5000; i-- {
		if p := r.puts[i]; p.Outcome == judge.Acknowledged && p.Place.Shard == shard {
			found = p.Place.Sequence
			if skip--; skip < 0 {
				break
			}
		}
	}
	return found
}

// listShards returns all shards of the stream, nil after an error.
func (l *Load) listShards(ctx context.Context, gateway int) []types.Shard {
	shards, err := l.allShards(ctx, l.client(gateway))
	if err != nil {
		l.readFailed(ctx, "ListShards", err)
	}
	return shards
}

func (l *Load) allShards(ctx context.Context, k *kinesis.Client) ([]types.Shard, error) {
	var shards []types.Shard
	in := &kinesis.ListShardsInput{StreamName: &l.cfg.Stream}
	for {
		one, cancel := context.WithTimeout(ctx, 20*time.Second)
		out, err := k.ListShards(one, in)
		cancel()
		if err != nil {
			return nil, err
		}
		shards = append(shards, out.Shards...)
		if out.NextToken == nil {
			return shards, nil
		}
		in = &kinesis.ListShardsInput{NextToken: out.NextToken}
	}
}

// Finish reads every shard to its end, after the faults are healed and the writers have
// stopped. The judge compares everything else with these readings.
func (l *Load) Finish(ctx context.Context) error {
	if l.cfg.Auto { // the cluster may add shards at any time, and these would have no final reading
		l.stopReading()
		l.readers.Wait()
	}
	// A reshard whose answer was lost may still be running, and would change the shards.
	// If it never ends, read the shards that exist.
	active, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	notActive := l.awaitActive(active)
	var shards []types.Shard
	for {
		var err error
		if shards, err = l.allShards(ctx, l.clients[0]); err == nil {
			break
		} else if ctx.Err() != nil {
			return err
		}
		wait.For(ctx, 100*time.Millisecond)
	}
	var list []judge.Shard
	for _, s := range shards {
		j := judge.Shard{ID: *s.ShardId}
		for _, p := range []*string{s.ParentShardId, s.AdjacentParentShardId} {
			if p != nil {
				j.Parents = append(j.Parents, *p)
			}
		}
		list = append(list, j)
	}
	l.rec.mu.Lock()
	l.rec.shards = list
	l.rec.mu.Unlock()
	for _, s := range list {
		r := judge.Reading{Reader: "final", Shard: s.ID, From: judge.TrimHorizon, Final: true}
		p := &position{l: l, r: &r}
		for {
			ended, children := p.step(ctx)
			if ended {
				if err := l.checkChildren(s.ID, list, children); err != nil && !l.cfg.Auto {
					l.rec.complain("ListShards", err.Error())
				}
				break
			}
			// Ask twice, because a new leader may not know the last records yet.
			if len(r.CaughtUp) > 1 {
				break
			}
			if ctx.Err() != nil {
				return errors.Join(notActive, fmt.Errorf("%s could not be read to its end: %w", s.ID, ctx.Err()))
			}
			wait.For(ctx, 10*time.Millisecond)
		}
		l.rec.reading(r)
	}
	return notActive
}

// checkChildren compares the child shards that GetRecords returned at a shard's end with
// those of ListShards.
func (l *Load) checkChildren(shard string, list []judge.Shard, children []string) error {
	var listed []string
	for _, s := range list {
		if slices.Contains(s.Parents, shard) {
			listed = append(listed, s.ID)
		}
	}
	slices.Sort(listed)
	slices.Sort(children)
	if !slices.Equal(listed, children) {
		return fmt.Errorf("%s has the children %s, but GetRecords returned %s", shard, strings.Join(listed, " "), strings.Join(children, " "))
	}
	return nil
}
