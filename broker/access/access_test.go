package access

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"shardstream/internal/mtls"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/certs"
)

// TestExpiredOperatorIsRefused calls over a connection that is older than the certificate's expiry.
func TestExpiredOperatorIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := certs.New(t)
		guard := Guard{TLS: a.Identity(mtls.Broker, mtls.Require)}
		callers := make(map[mtls.Role]context.Context)
		for _, role := range mtls.Roles {
			near, far := net.Pipe()
			go a.Identity(role, mtls.Require).Dialer(func(context.Context, string) (net.Conn, error) { return far, nil })(t.Context(), "")
			_, who, err := guard.Credentials().ServerHandshake(near)
			if err != nil {
				t.Fatal(err)
			}
			callers[role] = peer.NewContext(t.Context(), &peer.Peer{Addr: near.RemoteAddr(), AuthInfo: who})
		}
		time.Sleep(366 * 24 * time.Hour) // simulated time
		for role, ctx := range callers {
			if err := guard.Authorize(ctx, pb.Cluster_ReadIndex_FullMethodName, nil); (err != nil) != (role == mtls.Operator || role == mtls.Backup) {
				t.Errorf("%s: %v", role, err)
			}
		}
	})
}
