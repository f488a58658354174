package copier

import (
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file finds what a failover would leave behind: the consumers, lease tables and policy that the source lists in its
// inventory, and that the mirror lacks.

// These limits bound the status, which is one item of the lease store.
const maxMissing, maxMissingName = 100, 400

// findMissing returns what a source has and its mirror does not, and the kinds for which that list may be incomplete.
func findMissing(view *metadata.View, v *metadata.Stream, inventory source.Inventory) (lacks []*pb.MirrorLack, unknown []string) {
	incomplete := slices.Concat(inventory.Hidden, inventory.Unreadable)
	add := func(kind, name string) {
		if len(lacks) == maxMissing || len(name) > maxMissingName {
			incomplete = append(incomplete, kind)
			return
		}
		lacks = append(lacks, &pb.MirrorLack{Kind: kind, Name: name})
	}
	if metadata.HasAccepted(v.Stream, metadata.LossPolicies) {
		incomplete = slices.DeleteFunc(incomplete, func(kind string) bool { return kind == mirrorcheck.MissingPolicy })
	} else if inventory.HasPolicy && v.Policy == "" {
		add(mirrorcheck.MissingPolicy, "")
	}
	local := view.Deliveries(v)
	for _, d := range inventory.Deliveries {
		isPresent := slices.ContainsFunc(local, func(l metadata.Delivery) bool { return l.Kind == d.Kind && l.Name == d.Name })
		if !isPresent && slices.Contains(mirrorcheck.MissingKinds(), d.Kind) {
			add(d.Kind, d.Name)
		}
	}
	for _, table := range UncopiedTables(view, inventory.LeaseTables) {
		add(mirrorcheck.MissingTable, table)
	}
	if slices.ContainsFunc(inventory.AmbiguousTables, func(table string) bool { return !hasTable(view, table) }) {
		incomplete = append(incomplete, mirrorcheck.MissingTable)
	}
	for _, name := range inventory.FanOutConsumers {
		if !slices.ContainsFunc(v.Consumers, func(c *pb.Consumer) bool { return c.Name == name }) {
			add(mirrorcheck.MissingFanOut, name)
		}
	}
	return lacks, slices.DeleteFunc(mirrorcheck.MissingKinds(), func(kind string) bool { return !slices.Contains(incomplete, kind) })
}

// findTableOwners returns the stream that has each of a source's lease tables at this site. A promotion releases a mirror's tables,
// and the metadata then forgets them. So only the previous owners show that the other mirrors of an application lack nothing.
func findTableOwners(view *metadata.View, inventory source.Inventory, previous map[string]uint64) map[string]uint64 {
	owners := make(map[string]uint64)
	for table, id := range previous {
		if v := view.Stream(id); v != nil && v.Mirror == nil && !metadata.IsDeleted(v.Stream) {
			owners[table] = id
		}
	}
	listed := slices.Concat(inventory.LeaseTables, inventory.AmbiguousTables)
	for v := range view.Mirrors {
		for _, table := range slices.Concat(v.Mirror.Tables, v.Mirror.Released) {
			if slices.Contains(listed, table) && len(owners) < maxMissing {
				owners[table] = v.Id
			}
		}
	}
	return owners
}

// withoutTables returns an inventory that omits the lease tables which have an owner.
func withoutTables(inventory source.Inventory, owners map[string]uint64) source.Inventory {
	isOwned := func(table string) bool { return owners[table] != 0 }
	inventory.LeaseTables = slices.DeleteFunc(slices.Clone(inventory.LeaseTables), isOwned)
	inventory.AmbiguousTables = slices.DeleteFunc(slices.Clone(inventory.AmbiguousTables), isOwned)
	return inventory
}

// unassignedTables returns the first uncopied tables that belong to no stream. Only one mirror of a role reports them.
func (m *mirror) unassignedTables(view *metadata.View, inventory source.Inventory) []string {
	if !m.reportsCoverage(view) {
		return nil
	}
	names := slices.DeleteFunc(UncopiedTables(view, inventory.UnassignedTables), func(name string) bool { return len(name) > maxMissingName })
	return names[:min(len(names), maxMissing)]
}

// UncopiedTables returns the lease tables that no mirror copies or has released.
func UncopiedTables(view *metadata.View, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return hasTable(view, name) })
}

// hasTable reports whether any mirror copies a lease table, or has released it.
func hasTable(view *metadata.View, name string) bool {
	for v := range view.Mirrors {
		if slices.Contains(v.Mirror.Tables, name) || slices.Contains(v.Mirror.Released, name) {
			return true
		}
	}
	return false
}
