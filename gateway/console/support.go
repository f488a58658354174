package console

import (
	"context"
	"errors"
	"net/http"
	"time"

	"shardstream/admin/support"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
)

// collectSupport returns one file of a support bundle. It is a POST, so that the audit log has it.
func collectSupport(c *operation.Call, r Request) (any, *kinesis.Error) {
	if c.Config.Support == nil {
		return nil, kinesis.InvalidArgument("This process offers no support bundle.")
	}
	var in struct {
		DurationMs int64 `json:"durationMs"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	c.Within(c.Client, time.Now().Add(support.MaxDuration+c.Config.RequestTimeout))
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	defer context.AfterFunc(c.Draining, cancel)()
	trusted := c.Config.Credentials != nil || c.From.Addr().Unmap().IsLoopback()
	packed, err := c.Config.Support.Collect(ctx, support.Part(r.Path["part"]), time.Duration(in.DurationMs)*time.Millisecond, trusted)
	if errors.Is(err, support.ErrUntrusted) {
		return nil, refuse(http.StatusForbidden, kinesis.CodeAccessDenied, "%v", err)
	} else if err != nil {
		return nil, kinesis.InvalidArgument(err.Error())
	}
	c.AuditResources("support", []string{r.Path["part"]})
	return map[string][]byte{"gzip": packed}, nil
}
