package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/search"
	"shardstream/gateway/kinesis"
)

func (s *Console) search(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in search.Request
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	response, failure := search.Step(c, s.searches, r.Path["stream"], in)
	if failure != nil {
		return nil, failure
	}
	return response.Encode(), nil
}
