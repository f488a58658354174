package console

import (
	"net/http"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

var errResetOff = refuse(http.StatusForbidden, "ResetNotAllowed",
	"This node allows no reset, which would delete all its data. Only 'shardstream dev' with --ephemeral or --allow-reset does.")

// reset returns a development node to its empty state.
func (s *Console) reset(c *operation.Call, r Request) (any, *kinesis.Error) {
	if s.Reset == nil {
		return nil, errResetOff
	}
	if failure := r.refuseFields(); failure != nil {
		return nil, failure
	}
	var err error
	if c.Service, err = s.Reset(); err != nil { // the new service audits the call
		return nil, refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable, "Cannot reset the node: %v.", err)
	}
	return map[string]int64{"tookMs": time.Since(c.Started).Milliseconds()}, nil
}
