package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardstream/broker/membership/link"
	"shardstream/internal/mtls"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/internal/tcp"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/certs"
)

func TestStoredErrorsReachOnlyReaders_I31(t *testing.T) {
	const mark = "salary-of-4711"
	ctx, a := t.Context(), certs.New(t)
	b := openWithTLS(t, a)
	settings := &pb.ChannelSettings{Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}}
	propose(t, b, &pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{
		StreamId: streamNamed(t, b, "orders", 1).Id, Channel: &pb.Channel{Id: "id", Name: "lake", Settings: settings, Reason: mark},
	}}})
	mapping := &pb.Mapping{Id: "m", Version: 1, Settings: &pb.MappingSettings{Function: "f"}} // without it, the broker erases the texts
	propose(t, b, &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: b.meta.State().StreamByName("orders").Id, Mapping: mapping}}})
	createLeaseTable(t, []*Broker{b})
	own := ownstore.Store(b.data.Lease)
	must(t, own.Create(ctx))
	epoch, err := assignments.Store(own).Take(ctx, "m", "", "")
	must(t, err)
	must(t, checkpoints.Store(own).Save(ctx, "m", epoch, &pb.MappingCheckpoint{
		Error: &pb.ChannelError{Text: mark, Cause: "status 500"}, LastFailureRecord: `{"responseContext":"` + mark + `"}`,
	}))

	table, value := ownstore.Prefix+"checkpoints", &pb.Expression{Path: &pb.Path{Steps: []*pb.PathStep{{Name: "value"}}}}
	guess := &pb.Expression{Kind: pb.Expression_KIND_CONTAINS, Arguments: []*pb.Expression{value}}
	probes := []*pb.LeaseRequest{{Call: &pb.LeaseRequest_Search{Search: &pb.SearchItems{Table: table, Filter: guess}}}}
	for _, w := range []*pb.WriteItem{
		{Condition: guess}, {OldOnFailure: true}, {Returns: pb.WriteItem_RETURN_ALL_OLD}, {Updates: []*pb.ItemUpdate{{Operand: value}}},
	} {
		w.Table = table
		probes = append(probes, &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: []*pb.WriteItem{w}}}})
	}

	for _, role := range []mtls.Role{mtls.Operator, mtls.Gateway} { // in this order, to show that the stored texts stay
		conn, err := link.NewConns(a.Identity(role, mtls.Require).Dialer(tcp.Dial)).Open(string(b.identity.NodeID), b.group.Self().GRPC)
		must(t, err)
		defer conn.Close()
		check := func(answer any, err error) {
			t.Helper()
			must(t, err)
			text := fmt.Sprint(answer)
			if strings.Contains(text, mark) != (role == mtls.Gateway) || !strings.Contains(text, "status 500") && !strings.Contains(text, "lake") {
				t.Errorf("%s gets %s", role, text)
			}
		}
		watch, err := pb.NewClusterClient(conn).WatchMetadata(ctx, gatewayWatch(), grpc.WaitForReady(true))
		must(t, err)
		check(watch.Recv())
		store := ownstore.Store(func(ctx context.Context, r *pb.LeaseRequest) (*pb.LeaseResponse, error) {
			return pb.NewDataClient(conn).Lease(ctx, r)
		})
		check(checkpoints.Store(store).Load(ctx, ""))
		check(checkpoints.Store(store).LoadShard(ctx, "m", 0))
		must(t, checkpoints.Store(store).Save(ctx, "m", epoch, &pb.MappingCheckpoint{Shard: 1})) // as a rewind does
		if role == mtls.Operator {
			for _, probe := range probes {
				if _, err := store(ctx, probe); status.Code(err) != codes.PermissionDenied {
					t.Errorf("%v: %v", probe, err)
				}
			}
		}
	}
}
