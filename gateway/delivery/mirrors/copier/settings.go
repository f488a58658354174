package copier

import (
	"slices"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// maxDifferences bounds the status, which is one item of the lease store.
const maxDifferences = 50

// compareSettings returns the names of the settings in which a mirror or its consumers differ from the source, the critical
// ones first. It returns nil if the source does not report its settings. The result has no values, and no text of the source.
func compareSettings(view *metadata.View, v *metadata.Stream, inventory source.Inventory) *pb.MirrorSettings {
	if inventory.Definitions == nil {
		return nil
	}
	result := &pb.MirrorSettings{SourceIsNewer: inventory.Definitions.Version > definition.Version}
	var critical, minor []*pb.MirrorDifference
	local := definition.Of(view, v)
	extra := definition.CompareExtra(*inventory.Definitions, local, slices.Concat(inventory.Hidden, inventory.Unreadable))
	for _, p := range append(definition.Compare(*inventory.Definitions, local), extra...) {
		result.TagsHidden = result.TagsHidden || slices.Contains(p.Hidden, definition.Tags)
		result.PolicyHidden = result.PolicyHidden || slices.Contains(p.Hidden, definition.Policy)
		byClass := make(map[definition.Class]*pb.MirrorDifference)
		for _, d := range p.Differences {
			if p.Local.Kind == definition.KindStream && d.Setting == definition.Policy && v.Policy == "" {
				continue // findMissing reports it
			}
			entry := byClass[d.Class]
			if entry == nil {
				entry = &pb.MirrorDifference{Kind: p.Local.Kind, Name: p.Local.Name, Critical: d.Critical, Copyable: d.Copyable}
				byClass[d.Class] = entry
				if d.Critical {
					critical = append(critical, entry)
				} else {
					minor = append(minor, entry)
				}
			}
			entry.Settings = append(entry.Settings, d.Setting)
		}
	}
	all := slices.Concat(critical, minor)
	result.Differences = all[:min(len(all), maxDifferences)]
	return result
}
