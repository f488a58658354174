package console

import (
	"fmt"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/streams"
	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

type retentionPeriod struct {
	Hours int32 `json:"retentionHours"`
}

func increaseRetention(c *operation.Call, name string, in retentionPeriod) (any, *kinesis.Error) {
	return in, setRetention(c, name, streams.RetentionChange{Hours: in.Hours, Increase: true})
}

// decreaseRetention treats a period below AWS's minimum like a trim, because the permission for AWS's
// operation does not extend to the records of the last day.
func decreaseRetention(c *operation.Call, name string, in retentionPeriod) (any, *kinesis.Error) {
	if int64(in.Hours) < stream.AWSRetentions.Min {
		if denied := c.Require(kinesis.DeleteStream, name); denied != nil {
			return nil, denied
		}
	}
	return in, setRetention(c, name, streams.RetentionChange{Hours: in.Hours})
}

func setRetention(c *operation.Call, name string, change streams.RetentionChange) *kinesis.Error {
	c.AuditResources("stream", []string{fmt.Sprint(name, "/retention-hours/", change.Hours)})
	return streams.SetRetention(c, name, change)
}
