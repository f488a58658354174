package tail

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/console/hotkeys"
	"shardstream/gateway/console/traffic"
	"shardstream/gateway/kinesis"
	"shardstream/internal/memo"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file finds a shard's busiest partition keys by reading a sample of its recent records. The shard leader lists the
// sizes of runs of consecutive batches, and package hotkeys chooses which runs to read. A sample counts as a poll of the
// live tail: its cost, in bytes, is charged to the caller's allowance.

const (
	// sampleBytes is the budget for the reads of one sample.
	sampleBytes = 4 << 20
	// The leader's list of runs costs a byte for each listedPerCost bytes that it describes.
	listedPerCost = 32
	// A sample stays fresh for a second for each costPerSecond bytes, so sampling a shard takes half of a key's allowance at most.
	costPerSecond = 1 << 20
)

// Samples shares the recent samples of partition keys between callers. The zero value is ready to use.
type Samples struct {
	cache memo.Cache[sampledShard, sampleResult]
}

type sampledShard struct {
	stream    uint64
	createdMs int64 // of the stream, because ids repeat after a reset
	number    uint32
}

type sampleResult struct {
	sample    *hotkeys.Sample
	readBytes int
	failure   *kinesis.Error
}

// Get samples one shard, with the permissions and rate caps of a poll. The caller must not change the result.
func (all *Samples) Get(c *operation.Call, caps *Caps, name string, number uint64) (*hotkeys.Sample, *kinesis.Error) {
	p, failure := admitPoll(c, caps, name, Request{})
	if failure != nil {
		return nil, failure
	}
	defer p.settle(caps)
	i := slices.IndexFunc(p.shards, func(s *shard) bool { return uint64(s.Number) == number })
	if i < 0 || !metadata.IsListed(p.shards[i].Shard) {
		return nil, kinesis.InvalidArgument("The stream has no shard with this number.")
	}
	s := &sampler{poll: p, shard: p.shards[i]}
	key := sampledShard{p.stream.Id, p.stream.CreatedMs, s.shard.Number}
	result, err := all.cache.Get(c.Context(), key, func(ctx context.Context, _ sampleResult) (sampleResult, time.Duration) {
		sample, failure := s.sample(ctx)
		if failure != nil {
			return sampleResult{failure: failure}, 0
		}
		return sampleResult{sample: sample, readBytes: s.readBytes}, time.Duration(p.cost) * time.Second / costPerSecond
	})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	if result.failure != nil {
		return nil, result.failure
	}
	// Each caller pays as for a poll. Batches are read whole, and their full size could stop a tenant's consumers for minutes.
	return result.sample, p.charge(c.Payer().ReadLimit(min(result.readBytes, answerBytes)))
}

// sampler is the state of one sample.
type sampler struct {
	*poll
	shard     *shard
	readBytes int // of data and partition keys
}

// sample covers the period of the shard's load. If that has hardly any records, or the leader can't list them, it takes the latest records.
func (s *sampler) sample(ctx context.Context) (*hotkeys.Sample, *kinesis.Error) {
	nowMs := s.call.Clock.NowMs()
	fromMs := nowMs - traffic.LoadWindow.Milliseconds()
	period := s.askLeaders([]*shard{s.shard}, func(_ *shard, q *pb.ProgressQuery) { q.FromMs, q.Runs = fromMs, true })[s.shard.Shard]
	s.cost += searchCost
	records, listedBytes := metadata.RecordsIn(s.shard.Shard, period.Start, period.HighWatermark), 0
	for _, run := range period.Runs {
		listedBytes += int(run.Bytes)
	}
	s.cost += listedBytes / listedPerCost
	isQuiet := period.Problem == "" && records < hotkeys.LeastRecords && listedBytes < answerBytes
	switch {
	case isQuiet:
		return s.sampleLatest(hotkeys.TooFewRecords)
	case len(period.Runs) == 0:
		return s.sampleLatest("the sample does not cover the period of the load")
	}
	memory := s.call.ReadMemory.Reads.For(s.call.Owner)
	if err := memory.Acquire(ctx, answerBytes); err != nil {
		return nil, s.call.Fail(err, operation.Subject{})
	}
	defer memory.Release(answerBytes)
	read := func(run *pb.BatchRun) (hotkeys.Counts, error) { return s.countRun(ctx, run) }
	sample, err := hotkeys.Estimate(period.Runs, records, s.call.Payer().ReadLimit(sampleBytes), read)
	if err != nil {
		return nil, s.call.Fail(err, operation.SubjectOf(s.target(s.shard)))
	}
	sample.FromMs, sample.ToMs = min(max(fromMs, s.shard.CreatedMs), nowMs), nowMs
	return sample, nil
}

func (s *sampler) countRun(ctx context.Context, run *pb.BatchRun) (hotkeys.Counts, error) {
	buffer := reader.Buffer{Unpooled: true}
	defer buffer.Release()
	size := reader.Size{Records: int(run.Records)}
	query := reader.Query{From: run.Offset, Payment: reader.PayLater, Fetch: reader.Size{Records: size.Records, Bytes: answerBytes}, Cut: size}
	page, err := s.call.Reader(s.stream.Name).Read(ctx, s.target(s.shard), query, &buffer)
	s.cost += max(page.Fetched, page.Uncompressed)
	if err != nil {
		return nil, err
	}
	counts := make(hotkeys.Counts)
	for _, b := range page.Batches {
		for o, r := range b.Records() {
			if uint64(o) >= page.From && uint64(o) < page.End {
				s.count(counts, string(r.PartitionKey), r.ExplicitHash, len(r.Data))
			}
		}
	}
	return counts, nil
}

func (s *sampler) count(counts hotkeys.Counts, name string, hasExplicitHash bool, dataBytes int) {
	key := hotkeys.Key{Name: name, Hash: stream.HashPartitionKey([]byte(name))}
	// A hash can lie outside the shard if the stream was AUTO earlier.
	key.Routed = !hasExplicitHash && !s.stream.AutoDistribution && metadata.HashRange(s.shard.Shard).Contains(key.Hash)
	bytes := dataBytes + len(name)
	counts[key] = counts[key].Plus(hotkeys.Amount{Records: 1, Bytes: float64(bytes)})
	s.readBytes += bytes
}

// sampleLatest counts the shard's latest records. noSplit is why such a sample can't suggest where to split the shard.
func (s *sampler) sampleLatest(noSplit string) (*hotkeys.Sample, *kinesis.Error) {
	sh := s.shard
	s.findEndsOf([]*shard{sh})
	err := s.readLatest(maxRecords)
	if fitted := uint64(len(sh.records)); err == nil && fitted > 0 && fitted < sh.share {
		err = s.readLatest(fitted) // large records ended the read before the latest records
	}
	if err != nil {
		return nil, s.call.Fail(err, operation.Subject{})
	}
	if sh.problem != "" {
		return nil, &kinesis.Error{Status: http.StatusServiceUnavailable, Code: kinesis.CodeServiceUnavailable, Message: sh.problem}
	}
	counts := make(hotkeys.Counts)
	var fromMs, toMs int64
	for _, r := range sh.records {
		s.count(counts, r.Key, r.explicitHash, r.Size)
		fromMs, toMs = cmp.Or(fromMs, r.ArrivalMs), r.ArrivalMs
	}
	sample := hotkeys.Exact(counts)
	sample.FromMs, sample.ToMs = fromMs, toMs
	sample.RefuseSplit(noSplit)
	return sample, nil
}

// readLatest reads up to count records from the end of the shard.
func (s *sampler) readLatest(count uint64) error {
	sh := s.shard
	sh.share = min(sh.backlog(), count)
	if sh.share == 0 {
		return nil
	}
	sh.next, sh.records = sh.high-sh.share, nil
	return s.readAll([]*shard{sh})
}
