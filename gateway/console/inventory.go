package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/mirrors"
	"shardstream/gateway/operation"
)

func (s *Console) getInventory(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.Inventory(c, s.survey, r.Path["stream"])
}

func (s *Console) getMirrorSettings(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Request
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Settings(c, s.Roles(), r.Path["stream"], in)
}
