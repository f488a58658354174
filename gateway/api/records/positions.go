package records

import (
	"cmp"
	"sync"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// locators is how many shard leaders one call of Positions asks at a time.
const locators = 16

// Positions returns the offset of a position in each shard of a stream, in the order of v.Shards. kind is TRIM_HORIZON, LATEST or
// AT_TIMESTAMP. A shard that clients can't see has offset 0.
//
// For AT_TIMESTAMP, call AwaitTime before you get m. Otherwise v would lack the children of a reshard during the wait.
func Positions(c *operation.Call, m *metadata.View, v *metadata.Stream, kind string, at kinesis.Timestamp) ([]stream.Offset, *kinesis.Error) {
	offsets := make([]stream.Offset, len(v.Shards))
	var failures [locators]*kinesis.Error
	var wg sync.WaitGroup
	for first := range min(locators, len(v.Shards)) {
		c := c.Fork()
		wg.Go(func() {
			for i := first; i < len(v.Shards) && failures[first] == nil; i += locators {
				if !metadata.IsListed(v.Shards[i]) {
					continue
				}
				offset, failure := position(c, leaders.Target{Metadata: m, Stream: v, Shard: v.Shards[i], Account: m.Cluster.AccountId}, kind, nil, &at)
				// ResourceNotFound: the shard has just expired, or the stream is gone and the caller's command will fail.
				if failure == nil {
					offsets[i] = offset
				} else if failure.Code != kinesis.CodeResourceNotFound {
					failures[first] = failure
				}
			}
		})
	}
	wg.Wait()
	return offsets, cmp.Or(failures[:]...)
}
