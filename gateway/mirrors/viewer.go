package mirrors

import (
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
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

// seesDelivery reports whether the caller may see a mapping, a queue or a channel. The id can be permission.AnyID.
func (w viewer) seesDelivery(kind, id string) bool {
	ref := permission.Stream(w.stream.Name)
	switch kind {
	case metadata.KindQueue:
		ref.Queue = id
		return w.call.Allows(kinesis.DescribeQueue, ref, w.view)
	case metadata.KindChannel:
		ref.Channel = id
		return w.call.Allows(kinesis.DescribeChannel, ref, w.view)
	}
	consumer := metadata.MappingByID(w.stream.Stream, id).GetSettings().GetConsumer()
	return w.call.Allows(permission.GetMapping, permission.Mapping(w.stream.Name, consumer, id), w.view)
}

func (w viewer) seesTable(name string) bool {
	return w.call.MayOnApplication(permission.ReadLeases, name) && w.call.May(kinesis.ListShards, w.stream.Name)
}

// seesAll reports whether the caller's permissions cover each item of a kind, whichever items exist.
func (w viewer) seesAll(kind string) bool {
	switch kind {
	case lag.LackFanOut:
		return w.call.May(kinesis.ListStreamConsumers, w.stream.Name)
	case lag.LackTable:
		return w.seesTable("*") // only the pattern * matches this name
	case lag.LackPolicy:
		return w.call.May(kinesis.GetResourcePolicy, w.stream.Name)
	}
	return w.seesDelivery(kind, permission.AnyID)
}

// redactNames removes from a mirror's status, and from the mirror's consumers, the names that the caller may not see.
// A consumer stays without its name, because a promotion waits for it.
func (w viewer) redactNames(status *pb.MirrorStatus, deliveries []metadata.Delivery) {
	for i, d := range deliveries {
		if !w.seesDelivery(d.Kind, d.ID) {
			deliveries[i].Name = ""
		}
	}
	for _, lack := range status.GetInventory().GetLacks() {
		isVisible := w.seesAll(lack.Kind) || lack.Kind == lag.LackTable && w.seesTable(lack.Name)
		if !isVisible {
			lack.Name = ""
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
func (w viewer) describe(saved mirrorstate.SavedMirror, err error) *lag.Mirror {
	deliveries := w.view.Deliveries(w.stream)
	isRestricted := !w.call.IsUnrestricted()
	if isRestricted {
		w.redactNames(saved.MirrorStatus, deliveries)
	}
	m := lag.MirrorWithStandbys(w.stream, deliveries, saved, err, w.call.Clock.NowMs())
	if m.Coverage != nil {
		m.Coverage.Partial = isRestricted
	}
	return m
}
