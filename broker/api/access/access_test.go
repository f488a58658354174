package access

import (
	"context"
	"log/slog"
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

func TestOperatorAppendsOnlyToARestore(t *testing.T) {
	const restoring, live = 1, 2
	guard := Guard{TLS: certs.New(t).Identity(mtls.Broker, mtls.Require), IsRestoring: func(id uint64) bool { return id == restoring }}
	guard.Logger = slog.New(slog.DiscardHandler)
	appendTo := func(ids ...uint64) *pb.AppendRequest {
		r := &pb.AppendRequest{}
		for _, id := range ids {
			r.Batches = append(r.Batches, &pb.ShardBatch{Shard: &pb.ShardRef{StreamId: id}})
		}
		return r
	}
	begin := &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_BeginRestore{BeginRestore: &pb.BeginRestore{}}}}
	for i, c := range []struct {
		role    mtls.Role
		method  string
		request any
		allowed bool
	}{
		{mtls.Operator, pb.Data_Append_FullMethodName, appendTo(restoring), true},
		{mtls.Operator, pb.Data_Append_FullMethodName, appendTo(live), false},
		{mtls.Operator, pb.Data_Append_FullMethodName, appendTo(restoring, live), false},
		{mtls.Backup, pb.Data_Append_FullMethodName, appendTo(restoring), false},
		{mtls.Operator, pb.Cluster_Propose_FullMethodName, begin, true},
		{mtls.Gateway, pb.Cluster_Propose_FullMethodName, begin, false},
		{mtls.Backup, pb.Cluster_Propose_FullMethodName, begin, false},
	} {
		who := Caller{Name: string(c.role), role: c.role, expiry: time.Now().Add(time.Hour)}
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{}, AuthInfo: who})
		if err := guard.Authorize(ctx, c.method, c.request); (err == nil) != c.allowed {
			t.Errorf("case %d, %s: %v", i, c.role, err)
		}
	}
}
