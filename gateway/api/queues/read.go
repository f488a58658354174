package queues

import (
	"bytes"
	"context"
	"errors"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// readTimeout limits how long a silent broker delays the records of other brokers.
	readTimeout = 2 * time.Second
	// A read for a first delivery includes the records that the next receives will get.
	aheadRecords = 1000
	aheadBytes   = 256 << 10
	// readCost is the memory that a running read reserves. A large batch reserves more.
	readCost = 1 << 20
)

// finder finds the records of one grant. It repeats no failed call, because the receive asks for other
// records instead.
type finder struct {
	*poll
	queue  operation.Queue
	source reader.Reader
	silent string // the node at which a read has timed out
}

// find returns a granted record. If the record no longer exists, find returns the end of the range of
// missing offsets instead.
func (r *finder) find(d *pb.Delivery) (_ record, goneTo stream.Offset, _ error) {
	now := time.Now()
	r.Within(r.client, now.Add(min(readTimeout, r.until.Sub(now)+answerGrace)))
	o := stream.Offset(d.Receipt.Offset)
	s, err := r.shard(d)
	if err != nil {
		return record{}, 0, err
	}
	if s == nil || s.State == pb.ShardState_SHARD_STATE_EXPIRED {
		return record{}, max(o+1, stream.Offset(s.GetFinalOffset())), nil
	}
	if start := stream.Offset(metadata.TrimmedOffset(s)); o < start { // the leader may not know of the trim yet
		return record{}, start, nil
	}
	key := cacheKey{r.ledger, s}
	found, ok := r.cached(key, o)
	if !ok {
		node := metadata.LeaderNode(s)
		if node != "" && node == r.silent {
			return record{}, 0, context.DeadlineExceeded
		}
		if found, goneTo, err = r.load(key, d); operation.KindOf(err) == stream.Timeout {
			r.silent = node
		}
	}
	return found, goneTo, err
}

// shard returns a delivery's shard, or nil if the shard is gone. The queue leader may know a new
// shard, a recovery or a new generation before the metacache does.
func (r *finder) shard(d *pb.Delivery) (*pb.Shard, error) {
	s := r.queue.Source.Shard(d.Receipt.Shard)
	if s != nil && len(s.Recoveries) >= int(d.Recoveries) && r.queue.Ledger.Queue.Generation == d.Generation {
		return s, nil
	}
	if _, err := r.Metacache.Linearizable(r.Context()); err != nil {
		return nil, err
	}
	q, err := r.current()
	if err != nil {
		return nil, err
	}
	r.queue = q
	if q.Ledger.Queue.Generation != d.Generation { // a mirror has replaced the record's stream
		return nil, nil
	}
	return q.Source.Shard(d.Receipt.Shard), nil
}

func (r *finder) target(s *pb.Shard) leaders.Target {
	return leaders.Target{Metadata: r.queue.Metadata, Stream: r.queue.Source, Shard: s}
}

// cached returns a record from the cache, if it may still be used.
func (r *finder) cached(key cacheKey, o stream.Offset) (record, bool) {
	found, ok := r.cache.find(key, o)
	return found, ok && r.source.MayReuse(r.client, r.target(key.shard), uint64(o), found.batch)
}

// load reads a record from its shard's leader, and adds the whole answer to the cache. Reads of one
// shard take turns, because concurrent receives usually need the same batch.
func (r *finder) load(key cacheKey, d *pb.Delivery) (_ record, goneTo stream.Offset, _ error) {
	turn := r.cache.turn(key)
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-r.Context().Done():
		return record{}, 0, r.Context().Err()
	}
	o := stream.Offset(d.Receipt.Offset)
	if found, ok := r.cached(key, o); ok {
		return found, 0, nil
	}
	memory := r.ReadMemory.Receives.For(r.Owner)
	if !memory.TryAcquire(readCost) {
		return record{}, 0, errBusy
	}
	defer memory.Release(readCost)
	buffer := reader.Buffer{Unpooled: true}
	defer buffer.Release()

	count := r.limit
	// First deliveries go through the shard in order, so the next receives will need the following records.
	if d.Count == 1 {
		count = aheadRecords
	}
	page, err := r.read(key.shard, o, count, &buffer)
	if page.Records == 0 && operation.KindOf(err) == stream.Corrupt {
		page, err = r.read(key.shard, o, 1, &buffer) // the damage may be in a later batch
	}
	if err == nil && uint64(o) < page.From {
		return record{}, stream.Offset(page.From), nil
	}
	if page.Records == 0 && err != nil { // the failure of a later batch does not concern this record
		return record{}, 0, err
	} else if page.Records == 0 {
		return record{}, stream.Offset(page.End), nil
	}
	var c chunk
	for _, b := range page.Batches {
		if b.DataKey() == 0 { // a decrypted batch is a copy already
			b = bytes.Clone(b) // a broker in this process returns a part of a larger buffer
		}
		c.append(b)
	}
	r.cache.add(key, c)
	if first := c.records[0].offset; o < first {
		return record{}, first, nil
	}
	found, ok := c.find(o)
	if !ok {
		return record{}, 0, stream.Errorf(stream.Internal, "gateway.receive", "the batches of shard %d lack offset %d", d.Receipt.Shard, o)
	}
	return found, 0, nil
}

func (r *finder) read(s *pb.Shard, from stream.Offset, count uint32, buffer *reader.Buffer) (reader.Page, error) {
	// One read of every shard of the stream should fill at most a quarter of the cache.
	fetch := reader.Size{Records: int(count), Bytes: max(1, min(aheadBytes, r.cache.limit/4/len(r.queue.Source.Shards)))}
	query := reader.Query{From: uint64(from), Committed: true, Fetch: fetch, Payment: reader.PayLater}
	page, err := r.source.Read(r.Context(), r.target(s), query, buffer)
	if errors.Is(err, shardread.ErrNoMemory) {
		return page, errBusy
	}
	if operation.KindOf(err) == stream.NotFound { // only the metadata decides that a shard has expired
		err = stream.Errorf(stream.Stale, "gateway.receive", "the leader does not know shard %d", s.Number)
	}
	return page, err
}
