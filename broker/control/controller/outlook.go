package controller

import (
	"slices"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// outlook is what the last full plan knew about the disks, and the moves that have not begun. It never changes.
type outlook struct {
	space   *placement.Space
	waiting [][]placement.Relocation // in any order
}

func (o *outlook) status() *pb.PlacementStatus {
	status := &pb.PlacementStatus{}
	for _, s := range o.space.Shortages() {
		status.Shortages = append(status.Shortages, &pb.DiskShortage{NodeId: string(s.Node), Replicas: int64(s.Replicas), MissingBytes: s.Missing})
	}
	for _, move := range slices.Concat(o.waiting...) {
		copies := int64(len(move.Added()))
		status.Replicas += copies
		status.Bytes += copies * move.Bytes
	}
	return status
}

// Placement describes the copies that have not begun. With dryRun, it describes a rebalance that would start now. It
// returns nil if this node is not the raft leader, or does not know the disks yet.
func (s *Service) Placement(dryRun bool) *pb.PlacementStatus {
	c := s.current.Load()
	if c == nil {
		return nil
	}
	if dryRun {
		state := s.Control.Meta.State()
		view, _ := c.view(time.Now(), state)
		return previewRebalance(state, view)
	}
	if o := c.outlook.Load(); o != nil {
		return o.status()
	}
	return nil
}

// space returns the disks as the last full plan left them, or nil.
func (s *Service) space() *placement.Space {
	if c := s.current.Load(); c != nil && c.outlook.Load() != nil {
		return c.outlook.Load().space
	}
	return nil
}

// previewRebalance plans a rebalance without starting it.
func previewRebalance(state *metadata.State, view planView) *pb.PlacementStatus {
	if view.awaitsDisks {
		return nil
	}
	view.dryRun = true
	p := newPlanner(state, view)
	p.examine()
	p.repair()
	used := p.diskBalancer().Used()
	moves := p.planMoves(placement.Goal{Rebalance: true})
	for _, move := range moves {
		for _, node := range move.Added() {
			used[string(node)] += move.Bytes
		}
		for _, r := range move.Replicas {
			if !slices.Contains(move.To, r.Node) {
				used[string(r.Node)] -= move.Bytes
			}
		}
	}
	p.startMoves(moves, slotsPerNode) // finds the shortages
	status := (&outlook{p.space, [][]placement.Relocation{moves}}).status()
	status.UsedAfter = used
	return status
}
