package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// eventSize is the approximate limit for one event of Diff, in bytes. It is far
// below gRPC's message limit, yet 10,000 shards need only a few events.
const eventSize = 256 << 10

// Diff returns the events that turn a view of old into a view of new. The
// receiver must apply them together; all but the last have More set. The events
// share their messages with the states.
//
// If old is nil, the events begin with a reset and contain everything. If old
// == new, Diff returns nil. If only the index differs, it returns one event
// with the index. Diff skips shared parts by comparing pointers, so its cost
// depends on the size of the change.
//
// A shard that old has and new has forgotten appears as its stand-in.
func Diff(old, new *State) []*pb.MetadataEvent { return differ{}.diff(old, new) }

// ClientDiff is like Diff, but shows kept streams as the API's clients must see them: DELETING,
// and then removed. An undeleted stream appears like a new stream. So gateways need not know that
// the cluster keeps streams.
func ClientDiff(old, new *State) []*pb.MetadataEvent { return differ{forClients: true}.diff(old, new) }

// WatchDiff returns the differences in the form that a watcher has asked for.
func WatchDiff(req *pb.WatchMetadataRequest, old, new *State) []*pb.MetadataEvent {
	return differ{forClients: !req.GetWithDeleted()}.diff(old, new)
}

func (d differ) diff(old, new *State) []*pb.MetadataEvent {
	if old == new {
		return nil
	}
	d.index = new.index
	d.next()
	if old == nil {
		d.event().Reset_ = true
		old = NewState()
	}
	if old.cluster != new.cluster {
		d.event().Cluster = new.cluster
	}
	if !slices.Equal(old.brokers, new.brokers) {
		d.event().Brokers = new.brokers
	}
	for before, after := range new.table.changes(old.table) {
		if after == nil {
			d.remove(before.stream)
		} else {
			d.entry(cmp.Or(before, &entry{}), after)
		}
	}
	for _, e := range d.events[:len(d.events)-1] {
		e.More = true
	}
	return d.events
}

// A differ collects the events of one step.
type differ struct {
	index      uint64
	forClients bool // see ClientDiff
	events     []*pb.MetadataEvent
	size       int // estimated bytes in the last event
}

// next begins a new event.
func (d *differ) next() {
	d.events = append(d.events, &pb.MetadataEvent{Index: d.index})
	d.size = 0
}

// event returns the last event.
func (d *differ) event() *pb.MetadataEvent { return d.events[len(d.events)-1] }

// room returns an event with room for size more bytes. An item above eventSize gets its own event.
func (d *differ) room(size int) *pb.MetadataEvent {
	if d.size > 0 && d.size+size > eventSize {
		d.next()
	}
	d.size += size
	return d.event()
}

// remove adds the removal of a stream, unless the receiver has never seen it.
func (d *differ) remove(s *pb.Stream) {
	if !d.forClients || !isHidden(s) {
		e := d.room(10)
		e.RemovedStreams = append(e.RemovedStreams, s.GetId())
	}
}

// entry adds the differences between two versions of a stream and its shards. old is empty for a new stream.
func (d *differ) entry(old, new *entry) {
	if d.forClients && old.stream != nil && old.stream.GetName() != new.stream.GetName() {
		// To clients, a stream with another name is another stream.
		d.remove(old.stream)
		if !isHidden(old.stream) && !isHidden(new.stream) {
			d.next() // a receiver applies an event's removals last
		}
		old = &entry{}
	}
	if d.forClients && isHidden(new.stream) {
		return
	}
	if new.stream != old.stream {
		d.addStream(new.stream)
	}
	if !sameList(old.shards, new.shards) {
		d.shards(old.shards, new)
	}
}

func (d *differ) addStream(s *pb.Stream) {
	if d.forClients && s.GetDeletion() != nil {
		s = copyStream(s)
		s.Status, s.Deletion = pb.StreamStatus_STREAM_STATUS_DELETING, nil
	}
	e := d.room(streamSize(s))
	e.Streams = append(e.Streams, s)
}

// shards adds the differences between a stream's previous shards and those of an entry. Both lists are sorted by number.
func (d *differ) shards(old []*pb.Shard, new *entry) {
	for _, shard := range new.shards {
		if len(old) > 0 && old[0] == shard { // unchanged, as most shards are
			old = old[1:]
			continue
		}
		for len(old) > 0 && old[0].GetNumber() < shard.GetNumber() { // forgotten
			d.addShard(standIn(new.stream, old[0].GetNumber()))
			old = old[1:]
		}
		isKnown := len(old) > 0 && old[0].GetNumber() == shard.GetNumber()
		if !isKnown || old[0] != shard {
			d.addShard(shard)
		}
		if isKnown {
			old = old[1:]
		}
	}
}

func (d *differ) addShard(shard *pb.Shard) {
	e := d.room(shardSize(shard))
	e.Shards = append(e.Shards, shard)
}

// streamSize returns an upper estimate of a stream's encoded size. Computing the exact size would cost as much as encoding.
//
// The numbers here and in the other size functions are allowances in bytes for the tags, lengths and numeric fields of a message
// or a list element. mayGrow refuses commands by the result of streamSize, so a change of that result needs a feature level.
func streamSize(s *pb.Stream) int {
	re := s.GetReshard()
	size := 128 + len(s.GetName()) + 5*(len(re.GetParents())+len(re.GetChildren())+len(re.GetPassing()))
	size += tagsSize(s.GetTags()) + len(s.GetPolicy()) + 8*len(s.GetShardMetrics())
	size += 10 * (len(s.GetModeChangesMs()) + len(s.GetCountChangesMs()) + len(s.GetEncryptionStartsMs()) + len(s.GetEncryptionStopsMs()))
	size += 32 * len(s.GetDemandPeaks())
	if del := s.GetDeletion(); del != nil {
		size += 48 + len(del.GetName()) + replacementSize(del.GetReplacement())
	}
	if ConsumersStopped(s) || s.GetFencedWithAll() {
		size += 16
	}
	for _, c := range s.GetConsumers() {
		size += consumerSize(c)
	}
	for _, k := range s.GetDataKeys() {
		size += dataKeySize(k)
	}
	for _, k := range kinds {
		size += k.store.size(s)
	}
	return size + proto.Size(s.GetMirror()) + proto.Size(s.GetRestore())
}

func consumerSize(c *pb.Consumer) int {
	return 64 + len(c.GetName()) + tagsSize(c.GetTags()) + len(c.GetPolicy())
}

func dataKeySize(k *pb.DataKey) int {
	return 48 + len(k.GetKeyId()) + len(k.GetWrapped()) + len(k.GetStreamName()) + len(k.GetClusterId())
}

func tagsSize(tags map[string]string) int {
	size := 0
	for k, v := range tags {
		size += 16 + len(k) + len(v)
	}
	return size
}

func shardSize(s *pb.Shard) int {
	size := 160 + 16*len(s.GetParents()) + len(s.GetSourceEnd()) + len(s.GetTrimmed().GetLastCopy())
	if a := s.GetArchive(); a != nil {
		size += 32 + 80*len(a.GetSpans())
	}
	for _, r := range s.GetReplicas() {
		size += 32 + len(r.GetNodeId())
	}
	for _, r := range s.GetRecoveries() {
		size += 64 + len(r.GetBy()) + len(r.GetReason()) + 10*len(r.GetEnded())
	}
	return size
}
