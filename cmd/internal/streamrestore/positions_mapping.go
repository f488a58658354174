package streamrestore

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// addMappingPositions adds the checkpoints of the mappings.
func (s snapshot) addMappingPositions(ctx context.Context, all positions) error {
	if len(s.stream.Mappings) == 0 {
		return nil
	}
	store, err := s.leaseStore(ctx)
	if err != nil {
		return err
	}
	for _, m := range s.stream.Mappings {
		if metadata.IsDeletingMapping(m) || m.Standby {
			continue
		}
		saved, err := store.Load(ctx, m.Id)
		if err != nil {
			return err
		}
		for _, sh := range s.stream.Shards {
			all[m.Id][sh.Number] = metadata.PositionIn(sh, metadata.MappingPosition(m, saved[m.Id][sh.Number], sh))
		}
	}
	return nil
}

// leaseStore rebuilds the backup's lease store in memory.
func (s snapshot) leaseStore(ctx context.Context) (checkpoints.Store, error) {
	store := leasestore.NewStore(leasestore.DefaultLimits)
	apply := func(entry []byte) bool {
		var e pb.LeaseEntry
		isInvalid := func(c *pb.LeaseChange) bool { return store.Apply(c) != nil }
		return proto.Unmarshal(entry, &e) == nil && !slices.ContainsFunc(e.Changes, isInvalid)
	}
	state, _ := s.Metadata()
	if ledger := state.StreamByName(metadata.LeaseLedger); ledger != nil {
		if err := s.replay(ctx, ledger.Id, apply); err != nil {
			return nil, err
		}
	}
	return func(_ context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, _ := store.Execute(request, state.Cluster().GetNowMs())
		return response, nil
	}, nil
}
