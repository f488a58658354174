package broker

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// The broker checks this itself, because the gateway's metadata may be stale.
func TestBrokerRefusesAShorterRetentionOfAProtectedStream(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	create := &pb.CreateStream{Name: "ledger", ShardCount: 1, RetentionHours: 48}
	propose(t, b, &pb.Command{Op: &pb.Command_CreateStream{CreateStream: create}})
	id := streamNamed(t, b, "ledger", 1).Id
	propose(t, b, &pb.Command{Op: &pb.Command_ProtectStream{ProtectStream: &pb.ProtectStream{Name: "ledger", Protected: true}}})
	shorten := &pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{StreamId: id, Hours: 24}}}
	result, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: shorten})
	if err != nil || result.GetResult().GetRefusal() != pb.Refusal_REFUSAL_PROTECTED {
		t.Errorf("got %v, %v", result, err)
	}
}
