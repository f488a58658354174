package controller

import (
	"fmt"

	"shardstream/admin/avoided"
	"shardstream/broker/control/restart"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// refuseMaintenance returns a refusal if the cluster can't do without a broker now, or else nil. The
// raft leader checks this before it proposes EnterMaintenance, because the metadata does not know the
// voters. If two commands pass this check together, the metadata refuses the second one.
//
// A repeat is checked too, because its success tells the operator to stop the broker.
func (s *Service) refuseMaintenance(state *metadata.State, avoidedReplicas avoided.Set, node string) *pb.CommandResult {
	enter := &pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: node}}}
	if _, result := state.Apply(state.Index()+1, enter); result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return result // a newer state could accept the command without the check below
	}
	facts := restart.Facts{Node: node, State: state, Avoided: avoidedReplicas}
	if s.Servers != nil {
		facts.Servers = s.Servers.Servers()
	}
	if verdict := restart.Check(facts); !verdict.Safe {
		return &pb.CommandResult{Error: pb.ErrorKind(stream.Unavailable), Detail: fmt.Sprintf("the cluster can't do without broker %q now: %s", node, verdict)}
	}
	return nil
}
