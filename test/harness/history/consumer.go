package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/proctest"
)

// Arrival is a record and its arrival time.
type Arrival struct {
	Read
	Arrived time.Time
}

// Consumer reads a stream like the KCL. It begins with the shards that a filter returns. When shards
// end, it continues with their children. It reads a child only after all the child's parents have ended.
type Consumer struct {
	k      *kinesis.Client
	stream string

	leases   []*lease
	Reads    []Arrival       // in the order in which they were read
	Known    map[string]bool // shards that have a lease, or had one
	ended    map[string]bool
	children []types.ChildShard // children that wait for a parent to end
	Failed   map[string]int     // number of failed calls, by error code
}

// lease is a shard that is being read, and the reader's position in it.
type lease struct {
	shard    string
	begin    kinesis.GetShardIteratorInput
	iterator *string // nil: get a new iterator at begin
}

// NewConsumer returns a consumer that reads nothing until Begin is called.
func NewConsumer(k *kinesis.Client, stream string) *Consumer {
	return &Consumer{k: k, stream: stream, Known: map[string]bool{}, ended: map[string]bool{}, Failed: map[string]int{}}
}

// Begin creates leases for the shards that the filter returns.
func (c *Consumer) Begin(ctx context.Context, filter *types.ShardFilter) error {
	first, err := c.k.ListShards(ctx, &kinesis.ListShardsInput{StreamName: &c.stream, ShardFilter: filter})
	if err != nil {
		return err
	}
	for _, s := range first.Shards {
		at := types.ShardIteratorTypeTrimHorizon
		if filter.Timestamp != nil {
			at = types.ShardIteratorTypeAtTimestamp
		}
		c.take(*s.ShardId, at, filter.Timestamp)
	}
	return nil
}

func (c *Consumer) take(shard string, at types.ShardIteratorType, since *time.Time) {
	c.Known[shard] = true
	c.leases = append(c.leases, &lease{shard: shard, begin: kinesis.GetShardIteratorInput{
		StreamName: &c.stream, ShardId: &shard, ShardIteratorType: at, Timestamp: since,
	}})
}

var errEnd = errors.New("an answer must have either a next iterator or children")

// Round reads once from each lease. idle is true if there was nothing to read.
func (c *Consumer) Round(ctx context.Context) (idle bool, err error) {
	idle = true
	for _, l := range slices.Clone(c.leases) {
		quiet, err := c.read(ctx, l)
		if err != nil {
			api, answered := errors.AsType[smithy.APIError](err)
			if errors.Is(err, errEnd) || answered && api.ErrorFault() == smithy.FaultClient && api.ErrorCode() != "ExpiredIteratorException" {
				return false, fmt.Errorf("reading %s: %w", l.shard, err)
			}
			// Like a client after a failure, get a new iterator after the last record.
			c.Failed[proctest.Code(err)]++
			l.iterator = nil
		}
		idle = idle && quiet
	}
	return idle, nil
}

func (c *Consumer) read(ctx context.Context, l *lease) (quiet bool, err error) {
	if l.iterator == nil {
		it, err := c.k.GetShardIterator(ctx, &l.begin)
		if err != nil {
			return false, err
		}
		l.iterator = it.ShardIterator
	}
	out, err := c.k.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: l.iterator, Limit: new(int32(500))})
	if err != nil {
		return false, err
	}
	for _, r := range out.Records {
		c.Reads = append(c.Reads, Arrival{
			Read{Place: Place{ShardID: l.shard, SequenceNumber: *r.SequenceNumber}, Key: *r.PartitionKey, Value: string(r.Data)},
			*r.ApproximateArrivalTimestamp,
		})
		l.begin.ShardIteratorType, l.begin.StartingSequenceNumber, l.begin.Timestamp = types.ShardIteratorTypeAfterSequenceNumber, r.SequenceNumber, nil
	}
	l.iterator = out.NextShardIterator
	if (l.iterator == nil) != (len(out.ChildShards) > 0) {
		return false, fmt.Errorf("%w: iterator %v, children %v", errEnd, l.iterator, out.ChildShards)
	}
	if l.iterator != nil {
		return len(out.Records) == 0 && *out.MillisBehindLatest == 0, nil
	}
	c.leases = slices.DeleteFunc(c.leases, func(other *lease) bool { return other == l })
	c.ended[l.shard] = true
	c.children = slices.DeleteFunc(append(c.children, out.ChildShards...), func(child types.ChildShard) bool {
		for _, parent := range child.ParentShards {
			if !c.ended[parent] {
				return false
			}
		}
		if !c.Known[*child.ShardId] {
			c.take(*child.ShardId, types.ShardIteratorTypeTrimHorizon, nil)
		}
		return true
	})
	return false, nil
}

// Values returns the records in the order in which they were read.
func (c *Consumer) Values() []Read {
	reads := make([]Read, len(c.Reads))
	for i, r := range c.Reads {
		reads[i] = r.Read
	}
	return reads
}

// Sorted returns the records shard by shard.
func (c *Consumer) Sorted() []Arrival {
	return slices.SortedStableFunc(slices.Values(c.Reads), func(a, b Arrival) int { return cmp.Compare(a.ShardID, b.ShardID) })
}

// ReadFrom reads a stream to its end, starting with the shards of filter. Writers must have stopped.
func ReadFrom(t *testing.T, k *kinesis.Client, stream string, filter *types.ShardFilter) *Consumer {
	t.Helper()
	c := NewConsumer(k, stream)
	if err := c.Begin(t.Context(), filter); err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, func() error {
		idle, err := c.Round(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if !idle {
			return fmt.Errorf("read %d records, failed %v", len(c.Reads), c.Failed)
		}
		return nil
	})
	if len(c.children) > 0 {
		t.Errorf("these children have parents that never end: %v", c.children)
	}
	return c
}

// VerifyAsConsumer reads a whole stream like the KCL, and compares the records with the history.
// The consumer must reach every shard. Each value must have had only one attempt.
func (h *History) VerifyAsConsumer(t *testing.T, k *kinesis.Client, stream string) *Consumer {
	t.Helper()
	c := ReadFrom(t, k, stream, &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon})
	Report(t, "in the order of the KCL", h.Check(c.Values()))
	if shards := proctest.Shards(t, k, stream); len(shards) != len(c.Known) {
		t.Errorf("read %d of %d shards", len(c.Known), len(shards))
	}
	acknowledged, unknown := h.Counts()
	t.Logf("%s: %d records acknowledged, %d of unknown outcome, %d read from %d shards", stream, acknowledged, unknown, len(c.Reads), len(c.Known))
	if len(c.Reads) < acknowledged || len(c.Reads) > acknowledged+unknown {
		t.Errorf("%d records were read", len(c.Reads))
	}
	return c
}

// Covering returns the shards of a filter in the order of their hash ranges. It marks the test as
// failed unless they cover every hash key exactly once.
func Covering(t *testing.T, k *kinesis.Client, stream string, filter types.ShardFilter) ([]types.Shard, error) {
	t.Helper()
	out, err := k.ListShards(t.Context(), &kinesis.ListShardsInput{StreamName: &stream, ShardFilter: &filter})
	if err != nil {
		return nil, err
	}
	if wrong := CoverOnce(out.Shards); wrong != "" {
		t.Errorf("%s, timestamp %v: %s", filter.Type, filter.Timestamp, wrong)
	}
	return out.Shards, nil
}

// CoverOnce sorts shards in place by hash range, and describes the first gap or overlap. It returns
// "" if the shards cover every hash key exactly once.
func CoverOnce(shards []types.Shard) string {
	slices.SortFunc(shards, func(a, b types.Shard) int {
		first, _ := HashRange(a)
		other, _ := HashRange(b)
		return first.Cmp(other)
	})
	next := new(big.Int)
	for _, s := range shards {
		first, last := HashRange(s)
		if first.Cmp(next) != 0 {
			return fmt.Sprintf("%s begins at %s, not %s", *s.ShardId, first, next)
		}
		next.Add(last, big.NewInt(1))
	}
	if next.Cmp(new(big.Int).Lsh(big.NewInt(1), 128)) != 0 {
		return fmt.Sprintf("nothing covers %s and what follows", next)
	}
	return ""
}

// HashRange returns the first and the last hash key of a shard.
func HashRange(s types.Shard) (first, last *big.Int) {
	first, _ = new(big.Int).SetString(*s.HashKeyRange.StartingHashKey, 10)
	last, _ = new(big.Int).SetString(*s.HashKeyRange.EndingHashKey, 10)
	return first, last
}
