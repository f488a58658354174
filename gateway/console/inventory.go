package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/mirrors"
	"shardstream/gateway/operation"
)

func (s *Console) getInventory(c *operation.Call, r Request) (any, *kinesis.Error) {
	return mirrors.Inventory(c, s.survey, r.Path["stream"])
}
