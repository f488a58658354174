package mirrors

import (
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// viewer decides which consumers of a stream a caller may see, by the rules of the console's list of consumers.
type viewer struct {
	call   *operation.Call
	view   *metadata.View
	stream *metadata.Stream
}

// ref returns the reference to one of the stream's own definitions.
func (w viewer) ref(r definition.Resource) permission.ResourceRef {
	if d, found := w.view.DeliveryByID(w.stream, r.Kind, r.ID); found {
		return permission.Delivery(w.stream.Name, d)
	}
	ref := permission.Stream(w.stream.Name)
	if r.Kind == definition.KindFanOut {
		ref.Consumer = permission.Mapping(w.stream.Name, r.ID, "").Consumer
	}
	return ref
}

// seesDelivery reports whether the caller may see a delivery. Its id can be permission.AnyID.
func (w viewer) seesDelivery(d metadata.Delivery) bool {
	kind, _ := metadata.KindOf(d.Kind)
	return w.call.Allows(permission.ToSee(kind), permission.Delivery(w.stream.Name, d), w.view)
}

func (w viewer) seesResource(r definition.Resource) bool {
	switch r.Kind {
	case definition.KindStream: // the route has checked it
		return true
	case definition.KindFanOut:
		return w.seesAll(mirrorcheck.MissingFanOut)
	}
	d, found := w.view.DeliveryByID(w.stream, r.Kind, r.ID)
	return found && w.seesDelivery(d)
}

// definitions returns the definitions that the caller could also read through the ordinary API.
func (w viewer) definitions() definition.Set {
	set := definitionsOf(w.view, w.stream)
	set.Resources = slices.DeleteFunc(set.Resources, func(r definition.Resource) bool { return !w.seesResource(r) })
	for i := range set.Resources {
		r := &set.Resources[i]
		ref, listTags := w.ref(*r), kinesis.ListTagsForResource
		if kind, isDelivery := metadata.KindOf(r.Kind); isDelivery {
			listTags = kinesis.Op(kind.TagsAction)
		}
		if !w.call.Allows(listTags, ref, w.view) {
			r.Tags, r.Hidden = nil, append(r.Hidden, definition.Tags)
		}
		if r.CanHavePolicy() && !w.call.Allows(kinesis.GetResourcePolicy, ref, w.view) {
			r.Policy, r.FormerDenies = "", nil
			r.Hidden = append(r.Hidden, definition.Policy)
		}
	}
	return set
}

func (w viewer) seesTable(name string) bool {
	return w.call.MayOnApplication(permission.ReadLeases, name) && w.call.May(kinesis.ListShards, w.stream.Name)
}

// seesAll reports whether the caller's permissions cover each item of a kind, whichever items exist.
func (w viewer) seesAll(kind string) bool {
	switch kind {
	case mirrorcheck.MissingFanOut:
		return w.call.May(kinesis.ListStreamConsumers, w.stream.Name)
	case mirrorcheck.MissingTable:
		return w.seesTable("*") // only the pattern * matches this name
	case mirrorcheck.MissingPolicy:
		return w.call.May(kinesis.GetResourcePolicy, w.stream.Name)
	}
	return w.seesDelivery(metadata.Delivery{Kind: kind, ID: permission.AnyID})
}

// redactNames removes from a mirror's status, and from the mirror's consumers, the names that the caller may not see.
// A consumer stays without its name, because a promotion waits for it.
func (w viewer) redactNames(status *pb.MirrorStatus, deliveries []metadata.Delivery) {
	for i, d := range deliveries {
		if !w.seesDelivery(d) {
			deliveries[i].Name = ""
		}
	}
	for _, lack := range status.GetInventory().GetLacks() {
		isVisible := w.seesAll(lack.Kind) || (lack.Kind == mirrorcheck.MissingTable && w.seesTable(lack.Name))
		if !isVisible {
			lack.Name = ""
		}
	}
	if inventory := status.GetInventory(); inventory != nil {
		inventory.UnassignedTables = slices.DeleteFunc(inventory.UnassignedTables, func(name string) bool { return !w.seesTable(name) })
	}
	if differences := status.GetInventory().GetSettings().GetDifferences(); len(differences) > 0 {
		visible := w.definitions()
		for _, d := range differences {
			if _, found := visible.Find(d.Kind, d.Name); !found {
				d.Name = ""
			}
		}
	}
	isHidden := func(name string) bool { return !w.call.May(kinesis.DescribeStreamSummary, name) }
	for _, table := range status.GetTables() {
		table.Unmirrored = slices.DeleteFunc(table.Unmirrored, isHidden)
	}
	if coverage := status.GetCoverage(); coverage != nil {
		coverage.Streams = slices.DeleteFunc(coverage.Streams, isHidden)
		coverage.Count = uint32(len(coverage.Streams))
	}
}

// describe returns the mirror as the caller may see it. It changes saved.
func (w viewer) describe(saved mirrorstate.SavedMirror, err error) *mirrorcheck.Mirror {
	deliveries := w.view.Deliveries(w.stream)
	isRestricted := !w.call.IsUnrestricted()
	if isRestricted {
		w.redactNames(saved.MirrorStatus, deliveries)
	}
	m := mirrorcheck.MirrorWithStandbys(w.stream, deliveries, saved, err, w.call.Clock.NowMs())
	m.SetLockouts(w.lockouts())
	m.NoteWaitAfterRestore(w.view)
	if m.Coverage != nil {
		m.Coverage.Partial = isRestricted
	}
	return m
}
