package streamrestore

import (
	"slices"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/metadata"
)

// movePolicies rewrites resource policies for the account, the name and the ids that the restored resources have, because a Deny
// would otherwise no longer match. A policy that can't be rewritten is replaced by one that denies everything.
func (r *Restore) movePolicies(account string, deliveries []metadata.RestoredDelivery, policies ...*string) {
	_, view := r.live.Metadata()
	old := definition.Of(view, r.live.stream)
	old.Stream = r.Stream
	moved := old
	moved.Account, moved.Stream = account, r.As
	moved.Resources = slices.Clone(old.Resources)
	hasMoved := moved.Account != old.Account || moved.Stream != old.Stream
	for _, d := range deliveries {
		i := slices.IndexFunc(moved.Resources, func(res definition.Resource) bool { return res.Kind == d.Kind && res.ID == d.OldID })
		moved.Resources[i].ID = d.ID
		hasMoved = hasMoved || d.ID != d.OldID
	}
	if !hasMoved {
		return
	}
	for _, policy := range policies {
		var err error
		if *policy, err = restrict.Translate(old, moved, *policy); err != nil {
			*policy, r.result.LockedPolicy = metadata.LockedPolicy, true
		}
	}
}
