package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
)

func explainAccess(c *operation.Call, r Request) (any, *kinesis.Error) {
	who := r.Query.Get("who")
	if who == "" {
		return nil, kinesis.InvalidArgument("Pass who: an access key, or role/NAME.")
	}
	return c.Explain(who, r.Path["stream"])
}
