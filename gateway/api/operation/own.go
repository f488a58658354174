package operation

import (
	"context"
	"encoding/json"
	"time"
	"uuid"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// OwnCall returns a call that the gateway makes itself. It has no caller, so it needs no permissions and is
// neither audited nor metered. Its user must call StopWaiting.
func (s *Service) OwnCall(ctx context.Context, op kinesis.Op) *Call {
	return &Call{
		Request: &transport.Request{Client: ctx, Started: time.Now(), Header: ownHeader(nil), ID: uuid.New()},
		Service: s, Op: op, Format: kinesis.JSON, Deadline: time.Now().Add(s.Config.RequestTimeout), isOwn: true,
	}
}

// RunOwn runs an operation as an OwnCall, and returns its response.
func (s *Service) RunOwn(ctx context.Context, op kinesis.Op, in map[string]any, header map[string]string) ([]byte, *kinesis.Error) {
	c := s.OwnCall(ctx, op)
	defer c.StopWaiting()
	c.Header = ownHeader(header)
	c.Body, _ = json.Marshal(in) // can't fail for the callers' types
	failure := s.served[op](c)
	return c.Out, failure
}

// ownHeader is the header of a request that the gateway makes itself. Nothing in it is signed.
type ownHeader map[string]string

func (h ownHeader) Get(name string) string { return h[name] }

func (ownHeader) Append(dst, _ []byte, _ int) ([]byte, bool) { return dst, false }
