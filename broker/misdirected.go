package broker

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	grpcmetadata "google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"

	"shardstream/broker/api/access"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

// misdirectedLinger is how long a connection to the wrong broker stays open. The refusal must arrive first, because it
// tells the caller that its call had no effect. The delay also limits the rate of redials while DNS stays outdated.
const misdirectedLinger = 250 * time.Millisecond

// nodeCheck refuses calls that are meant for another node.
type nodeCheck struct {
	self         string
	logger       *slog.Logger
	warnedMinute atomic.Int64
}

// admit is a gRPC tap handle. Unlike an interceptor, it also sees the failure detector's probes, whose method is not registered.
func (c *nodeCheck) admit(ctx context.Context, call *tap.Info) (context.Context, error) {
	meant := call.Header[rpc.NodeHeader]
	if len(meant) == 0 || meant[0] == c.self {
		return ctx, nil
	}
	closeMisdirected(ctx)
	address := strings.Join(call.Header[":authority"], ",")
	err := stream.Errorf(stream.Unavailable, "broker", "node %s responds at %.300s, not node %.300s", c.self, address, meant[0])
	minute := time.Now().Unix() / 60
	if c.warnedMinute.Swap(minute) != minute {
		c.logger.Warn("refused a call for another broker; if this lasts, check that broker's --advertise and the caller's DNS",
			"from", access.Socket(ctx).RemoteAddr().String(), "error", err)
	}
	return ctx, rpc.ToStatus(err)
}

// closeMisdirected closes the connection of a call that has reached the wrong broker, so that the caller resolves the
// address again. A connection for any broker stays open, because a gateway may be switching to this cluster over it.
func closeMisdirected(ctx context.Context) {
	if len(grpcmetadata.ValueFromIncomingContext(ctx, rpc.NodeHeader)) == 0 {
		return
	}
	socket := access.Socket(ctx)
	time.AfterFunc(misdirectedLinger, func() { _ = socket.Close() })
}
