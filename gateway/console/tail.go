package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	"shardstream/gateway/tail"
)

// newTailHandler returns the handler for polls of the live tail. All polls share its rate caps.
func newTailHandler() handler {
	caps := new(tail.Caps)
	return func(c *operation.Call, r Request) (any, *kinesis.Error) {
		var in tail.Request
		if failure := r.Decode(&in); failure != nil {
			return nil, failure
		}
		return tail.Poll(c, caps, r.Path["stream"], in)
	}
}
