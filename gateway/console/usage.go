package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

// getUsage returns the bytes that each tenant and stream has stored, written and read.
func getUsage(c *operation.Call, _ Request) (any, *kinesis.Error) {
	if _, failure := c.Cached(); failure != nil {
		return nil, failure
	}
	report, err := c.Meter.Report(c.Context(), c.Clock.NowMs())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	return report, nil
}
