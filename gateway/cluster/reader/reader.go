// Package reader is how a gateway reads shards, for every kind of consumer. A consumer decides when to read, and from where.
// This package applies the rules that all consumers share, in this order: injected faults, permission, the shard's end, memory, the
// call to the shard leader, recoveries, checksums, encryption keys, the tenant's quota, and usage.
package reader

import (
	"cmp"
	"context"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These limit a read whose query has no smaller limits. A page has at least one batch, however large that is.
const (
	maxRecords   = 10_000
	defaultBytes = 1 << 20
)

// Service is what all readers of a gateway share.
type Service struct {
	Leaders      *leaders.Client
	Keys         Keys
	LargeBatches *membudget.Budget // for batches that exceed a query's Bytes
	Timeout      time.Duration     // of one call to a shard leader
	NowMs        func() int64      // the cluster's time
}

// Keys has the methods of kms.StreamKeys that a reader needs.
type Keys interface {
	Decrypt(context.Context, *metadata.View, *metadata.Stream, stream.Batch) (stream.Batch, error)
	Check(ctx context.Context, m *metadata.View, v *metadata.Stream, dataKey uint32) error
}

// Reader reads one stream on behalf of one consumer. It is safe for concurrent use if its Account is.
type Reader struct {
	*Service
	Account
	Owner string // of the share of each memory budget
}

// Page is the result of a read.
type Page = shardread.Page

// Size is an amount of records. A field that is 0 sets no limit.
type Size struct{ Records, Bytes int }

// Query asks for the records from an offset on.
type Query struct {
	// From is an offset in the shard as the read's Target describes it. If the shard has had a further recovery, the read fails.
	From uint64
	// Committed means that the consumer knows From to have been committed. A leader whose log ends before it then fails the
	// read, with shardread.ErrSettling or shardread.ErrLost.
	Committed bool
	// Fetch is about how much the leader sends. It sends whole batches.
	Fetch Size
	// Cut ends the page exactly, but after its first record at the earliest. The next read must fetch the rest of a batch again.
	Cut Size

	Payment Payment
	// Metered counts the read against the shard's limits, which belong to the callers of GetRecords.
	Metered bool

	// AtTip means that the consumer has caught up with the shard, which gives it another share of memory.
	AtTip bool
	// OwnMemory means that the consumer itself bounds the memory for a batch of any size.
	OwnMemory bool
	// Measured means that Open follows a Measure of the same page, which has met the injected faults.
	Measured bool
	// Reserve, if it is set, reserves memory before each call to the leader. Its size replaces Fetch and Cut.
	Reserve func() (_ Size, release func(), _ error)
}

// Read makes one attempt to read a page, with the Target's metadata. It suits a consumer that has other shards to read meanwhile.
// With an error, the page has the records before the failed batch.
func (r Reader) Read(ctx context.Context, t leaders.Target, q Query, b *Buffer) (Page, error) {
	if err := r.meetFaults(ctx, t, q); err != nil {
		return Page{}, explain(t, err)
	}
	page, err := r.read(ctx, t, q, b)
	return r.finish(ctx, t, q, page, err)
}

// Await is like Read, but follows the shard through failovers and waits for the archive, until ctx ends.
func (r Reader) Await(ctx context.Context, t leaders.Target, q Query, b *Buffer) (page Page, _ error) {
	if err := r.meetFaults(ctx, t, q); err != nil {
		return Page{}, explain(t, err)
	}
	var keyErr error // another leader would not help
	err := r.Leaders.Retry(ctx, t, func(m *metadata.View) error {
		now, err := follow(t, m)
		if err == nil {
			page, err = r.read(ctx, now, q, b)
		}
		if err == nil {
			return nil
		}
		page = Page{}
		b.Release() // hold no memory while waiting for a leader
		if isOfKey(err) {
			keyErr = err
			return nil
		}
		return err
	})
	return r.finish(ctx, t, q, page, cmp.Or(keyErr, err))
}

// meetFaults gives each page of new records one chance to meet the injected faults, however often the leader is called for it.
func (r Reader) meetFaults(ctx context.Context, t leaders.Target, q Query) error {
	if q.Measured || q.Payment == Free {
		return nil
	}
	return r.MeetFaults(ctx, t)
}

// follow returns a Target as newer metadata describes it. m must have the stream.
func follow(t leaders.Target, m *metadata.View) (leaders.Target, error) {
	known := t.Shard
	t.Metadata = m
	t.Stream = m.Stream(t.Stream.Id)
	t.Shard = t.Stream.Shard(known.Number)
	switch {
	case t.Shard == nil:
		return t, stream.Errorf(stream.NotFound, "gateway.read", "stream %s has no shard %d", t.Stream.Name, known.Number)
	case !hasExpired(t.Shard) && metadata.PositionIn(known, 0).Resume(t.Shard).Recovered:
		return t, ErrRecovered
	}
	return t, nil
}

func hasExpired(sh *pb.Shard) bool { return sh.State == pb.ShardState_SHARD_STATE_EXPIRED }

func (r Reader) read(ctx context.Context, t leaders.Target, q Query, b *Buffer) (Page, error) {
	b.Release()
	if err := r.Permit(t); err != nil {
		return Page{}, err
	}
	// Only the metadata decides that a shard has ended. That needs no leader, which the intermediate shards of an
	// UpdateShardCount do not have.
	if at := metadata.PositionIn(t.Shard, q.From).Resume(t.Shard); at.Ended {
		return Page{From: at.Kept, End: at.Kept}, nil
	}
	if q.Reserve != nil {
		size, release, err := q.Reserve()
		if err != nil {
			return Page{}, err
		}
		q.Fetch, q.Cut = size, size
		b.release = release
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	stored, err := r.fetch(ctx, t, q, b)
	if err == nil && q.Committed {
		err = stored.Reaches(q.From)
	}
	if err != nil {
		return Page{}, err
	}
	return stored.Open(q.From, r.limits(t, q), r.decrypter(ctx, t))
}

// fetch calls the shard leader once.
func (r Reader) fetch(ctx context.Context, t leaders.Target, q Query, b *Buffer) (stored shardread.Response, _ error) {
	request := shardread.Request{
		Shard:   t.ID(),
		From:    q.From,
		Records: min(cmp.Or(q.Fetch.Records, maxRecords), maxRecords),
		Bytes:   r.ReadLimit(cmp.Or(q.Fetch.Bytes, defaultBytes)),
		Metered: q.Metered,
		Counted: !q.Metered && q.Payment != Free,
	}
	if !q.OwnMemory {
		b.large.From = r.LargeBatches.ForReader(r.Owner, q.AtTip)
		request.Large = &b.large
	}
	err := r.Leaders.CallOnce(ctx, t.Metadata, t.ID(), func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		stored, err = shardread.Read(ctx, data, request, b.options()...)
		return 0, "", err
	})
	return stored, err
}

// limits end a page at the query's cut, and before a batch of an epoch that the Target does not know. Such a batch may follow a
// recovery that has reused offsets.
func (r Reader) limits(t leaders.Target, q Query) shardread.Limits {
	return shardread.Limits{Records: q.Cut.Records, Bytes: r.ReadLimit(q.Cut.Bytes), Epoch: t.Shard.Epoch}
}

func (r Reader) decrypter(ctx context.Context, t leaders.Target) shardread.Decrypt {
	return func(b stream.Batch) (stream.Batch, error) { return r.Keys.Decrypt(ctx, t.Metadata, t.Stream, b) }
}

// finish pays for a page, or explains why the read has failed.
func (r Reader) finish(ctx context.Context, t leaders.Target, q Query, page Page, err error) (Page, error) {
	if err != nil {
		return page, explain(t, err)
	}
	if err := r.payForPage(ctx, q.Payment, page.Bytes); err != nil {
		return Page{}, err
	}
	return page, nil
}
