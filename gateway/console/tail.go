package console

import (
	"strconv"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/tail"
	"shardstream/gateway/kinesis"
)

// pollTail returns the next records of a tail of a stream.
func (s *Console) pollTail(c *operation.Call, name string, in tail.Request) (any, *kinesis.Error) {
	return tail.Poll(c, &s.tailCaps, name, in)
}

// sampleKeys returns the busiest partition keys of a shard.
func (s *Console) sampleKeys(c *operation.Call, r Request) (any, *kinesis.Error) {
	shard, err := strconv.ParseUint(r.Query.Get("shard"), 10, 32)
	if err != nil {
		return nil, kinesis.InvalidArgument("Pass the number of a shard.")
	}
	return s.samples.Get(c, &s.tailCaps, r.Path["stream"], shard)
}
