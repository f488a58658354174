package controller

import (
	"context"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// setKeepTime sets how long the cluster keeps the stream that a command deletes, whatever the caller has asked for.
func (s *Service) setKeepTime(state *metadata.State, cmd *pb.Command) {
	if d := cmd.GetDeleteStream(); d != nil {
		d.KeepMs = s.KeepDeleted.Milliseconds()
	}
	if n := cmd.GetCreateStream().GetNewMirror(); n.GetReplaces() != 0 {
		n.KeepMs = metadata.KeepReplaced(state.Stream(n.Replaces), s.KeepDeleted).Milliseconds()
	}
	if u := cmd.GetUndeleteStream(); u.GetUndoReplace() {
		u.KeepMs = metadata.KeepReplaced(state.StreamByName(u.Name), s.KeepDeleted).Milliseconds()
	}
}

// proposeUndelete responds only after the stream's lease tables are back, so that the operator can start applications at once.
func (s *Service) proposeUndelete(ctx context.Context, cmd *pb.Command) (*pb.CommandResult, error) {
	result, err := s.Control.Meta.Propose(ctx, cmd)
	if err == nil && result.Error == pb.ErrorKind_ERROR_KIND_NONE {
		result.Detail = s.RestoreTables(ctx, result.StreamId)
	}
	return result, err
}
