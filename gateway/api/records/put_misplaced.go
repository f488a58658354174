package records

import (
	"math"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/transport"
	"shardstream/internal/payload"
	"shardstream/metadata"
)

// Behaviour: after a reshard, an aggregate of the KPL can land in a shard whose hash range lacks some of its keys. The aggregate
// is stored, but the KCL and our readers drop it, so the KPL must send all its user records again.
//
// Versions 0.15.11 to 1.1.0 of the KPL do that only if they do not know the shard in the result. Otherwise they assume that the
// user records within that shard's range were delivered. So the result for such an aggregate names a shard that no stream has. An
// error would not do, because the KPL would keep its outdated list of shards.

// unknownShard is above the number of any shard.
const unknownShard = math.MaxUint32

// mayBeFromKPL reports whether a call has the user agent of the KPL. Some versions, such as 1.0.4, send only that of AWS's C++ SDK.
func mayBeFromKPL(c *operation.Call) bool {
	agent := c.Header.Get("User-Agent")
	return strings.Contains(agent, "KinesisProducerLibrary") || strings.Contains(agent, "aws-sdk-cpp")
}

// reportMisplaced changes the results of the stored aggregates that readers drop. v must have the shards of all results.
func (p *put) reportMisplaced(v *metadata.Stream) {
	data := transport.GetBuffer(0)
	defer func() { transport.PutBuffer(data) }()
	for i := range p.records {
		r, result := &p.records[i], &p.results[i]
		if result.ErrorCode != "" || !r.isAggregate() {
			continue
		}
		data, _ = r.appendData(data[:0]) // the data of a stored record decodes
		shard := metadata.HashRange(v.Shard(result.Sequence.Shard))
		if payload.IsResent(payload.Stored{Key: r.key, Data: data, Shard: shard, ExplicitHash: r.explicit != nil}) {
			result.Sequence.Shard = unknownShard
		}
	}
}
