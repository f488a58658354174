package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/search"
	"shardstream/gateway/kinesis"
)

func (s *Console) search(c *operation.Call, name string, in search.Request) (any, *kinesis.Error) {
	response, failure := search.Step(c, s.searches, name, in)
	if failure != nil {
		return nil, failure
	}
	return response.Encode(), nil
}
