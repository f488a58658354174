package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/search"
	"shardstream/gateway/kinesis"
)

// search runs one step of a search in a stream's records.
func (s *Console) search(c *operation.Call, name string, in search.Request) (any, *kinesis.Error) {
	response, failure := search.Step(c, s.searches, name, in)
	if failure != nil {
		return nil, failure
	}
	return response.Encode(), nil
}
