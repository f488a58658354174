package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/mirrors"
	"shardstream/gateway/kinesis"
)

func (s *Console) getInventory(c *operation.Call, r Request) (any, *kinesis.Error) {
	if r.Query.Get("only") == "definitions" {
		return mirrors.Definitions(c, r.Path["stream"])
	}
	return mirrors.Inventory(c, s.survey, r.Path["stream"])
}

func (s *Console) getMirrorSettings(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Request
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Settings(c, s.Roles(), r.Path["stream"], in)
}

func exemptMirror(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in mirrors.Exemption
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	return mirrors.Exempt(c, r.Path["stream"], in)
}
