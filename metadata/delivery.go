package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A delivery is a consumer that the cluster itself runs for a stream. This file has the list of their kinds, and the interfaces
// against which the shared rules are written. Each kind implements them in its own file.
//
// The kinds are event source mappings, which invoke a function, queues, from which clients receive records, and channels, which
// write to S3 or Iceberg. standby.go explains standbys and their counterparts. Where a method says that the caller must own a
// stream, the stream must be a private copy, such as one from draft.editStream.

// kinds has all kinds of delivery, in the order in which users see them.
var kinds = []Kind{mappingKind, queueKind, channelKind}

// Kind has the properties in which the kinds of delivery differ.
type Kind struct {
	Name string

	// Service and ARNPrefix are the parts of a delivery's ARN before its id.
	Service, ARNPrefix string
	// DescribeAction and TagsAction are the permissions that a caller needs to see a delivery, and to see its tags.
	DescribeAction, TagsAction string
	HasPolicy                  bool // a delivery can have its own resource policy

	// Pulled means that clients fetch the records, from all shards at once. Otherwise a gateway sends them, and finishes
	// a shard before its children.
	Pulled bool
	// Assigned means that a gateway holds an assignment in the lease store for as long as it may move the delivery's position.
	Assigned bool

	// countsInExpiredShards means that a delivery counts its losses even after their shard has expired.
	countsInExpiredShards bool
	store                 store
}

// Kinds returns all kinds of delivery. The caller must not change the slice.
func Kinds() []Kind { return kinds }

// KindOf returns the kind with a name. It returns the zero Kind and false if this release has no such kind.
func KindOf(name string) (_ Kind, found bool) {
	i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Name == name })
	if i < 0 {
		return Kind{}, false
	}
	return kinds[i], true
}

// IsPulled returns Kind.Pulled for the name of a kind.
func IsPulled(kind string) bool {
	k, _ := KindOf(kind)
	return k.Pulled
}

// ARN returns the ARN of the delivery with an id.
func (k Kind) ARN(region, account, id string) string {
	return stream.ARN(k.Service, region, account, k.ARNPrefix+id)
}

// Delivery is what the metadata knows about a delivery of any kind. It shares maps and messages with the metadata.
type Delivery struct {
	Kind string
	ID   string
	// Name is the same for a consumer and for its counterpart at another site.
	Name string
	// Label is what commands call the delivery: its Name, or its ID if users do not name this kind.
	Label     string
	CreatedMs int64 // 0 if the kind does not store it
	Tags      map[string]string
	Policy    string
	// Role is the ARN of the role with which the delivery reads, or "" if the metadata does not have it.
	Role string
	// FanOut is the fan-out consumer through which the delivery reads, as NAME:SECONDS, or "".
	FanOut string

	Standby bool // it does nothing until its stream, a mirror, is promoted
	Paused  bool // by its own settings
	Stopped bool // by a fence or a restore of its stream
	Waits   bool // until an operator resumes the deliveries of a restored cluster
	// Unfinished means that the metadata has a plan whose end will move the position, even if the delivery is stopped.
	Unfinished bool

	// Failure is the last failure, or nil if the metadata has none. Its text can quote records.
	Failure *pb.ChannelError
	// Failed says why the delivery has ended permanently, or is "". It can quote records.
	Failed string
	// ProgressMs is when the position last moved, or 0 if the metadata does not know that.
	ProgressMs int64
	// ActivatedMs is when a promotion last ended the standby, or 0.
	ActivatedMs int64

	// Starts has the offsets at which a standby consumer will begin. Other shards begin at offset 0.
	Starts map[uint32]uint64
	// Followed means that Starts came from the counterpart, or from Carried. It is false below FeatureMirrorTrims.
	Followed bool
	// Trimmed counts the records from Starts on that trims have deleted, if a standby has followed its counterpart.
	Trimmed uint64
	// Carried is a standby's position in the stream that its mirror has replaced, or nil.
	Carried *pb.CarriedPosition

	// position is nil if the kind stores its progress outside the metadata.
	position func(*pb.Shard) uint64
}

// Position returns the offset of the first record of a shard that the delivery has not finished. It returns false if the
// delivery stores that outside the metadata.
func (d Delivery) Position(sh *pb.Shard) (offset uint64, known bool) {
	switch {
	case d.Standby:
		return d.Starts[sh.GetNumber()], true
	case d.position == nil:
		return 0, false
	}
	return d.position(sh), true
}

// Deliveries returns the deliveries of a stream, except those that are being deleted.
func (m *View) Deliveries(v *Stream) []Delivery {
	all := deliveriesOf(v.Stream, m.storedStream)
	for i := range all {
		m.addStreamFacts(&all[i], v)
	}
	return all
}

// FindDelivery returns the one of Deliveries that has a kind and a label. v may be nil.
func (m *View) FindDelivery(v *Stream, kind, label string) (_ Delivery, found bool) {
	return m.findDelivery(v, kind, func(d storedDelivery) bool { return d.label() == label })
}

// DeliveryByID is like FindDelivery, but takes an id.
func (m *View) DeliveryByID(v *Stream, kind, id string) (_ Delivery, found bool) {
	return m.findDelivery(v, kind, func(d storedDelivery) bool { return d.id() == id })
}

func (m *View) findDelivery(v *Stream, kind string, matches func(storedDelivery) bool) (_ Delivery, found bool) {
	k, isKind := KindOf(kind)
	if v == nil || !isKind {
		return Delivery{}, false
	}
	for _, stored := range k.store.list(v.Stream, m.storedStream) {
		if !stored.isDeleting() && matches(stored) {
			d := k.describe(stored)
			m.addStreamFacts(&d, v)
			return d, true
		}
	}
	return Delivery{}, false
}

// CountDeliveries returns the number of a stream's deliveries, including those that are being deleted.
func CountDeliveries(s *pb.Stream) (n int) {
	for _, k := range kinds {
		n += k.store.count(s)
	}
	return n
}

func (m *View) storedStream(id uint64) *pb.Stream {
	if v := m.Stream(id); v != nil {
		return v.Stream
	}
	return nil
}

// addStreamFacts sets the fields that depend on a delivery's stream or on the cluster.
func (m *View) addStreamFacts(d *Delivery, v *Stream) {
	d.Stopped = ConsumersStopped(v.Stream)
	d.Waits = m.DeliveriesWait() && !IsPulled(d.Kind)
	d.Trimmed = trimmedAhead(*d, v.Shards)
	d.Carried = v.GetMirror().GetCarried()[d.ID]
}

// deliveriesOf is like View.Deliveries without addStreamFacts.
func deliveriesOf(s *pb.Stream, streamByID func(uint64) *pb.Stream) (all []Delivery) {
	for _, k := range kinds {
		for _, stored := range k.store.list(s, streamByID) {
			if !stored.isDeleting() {
				all = append(all, k.describe(stored))
			}
		}
	}
	return all
}

func (k Kind) describe(stored storedDelivery) Delivery {
	d, state := stored.describe(), stored.state()
	d.Kind, d.ID = k.Name, stored.id()
	d.Label = stored.label()
	d.Standby, d.ActivatedMs = state.standby, state.activatedMs
	d.Starts, d.Followed = offsetsOf(state.starts), state.followed
	return d
}

func offsetsOf(cursors map[uint32]*pb.ChannelCursor) map[uint32]uint64 {
	offsets := make(map[uint32]uint64, len(cursors))
	for shard, c := range cursors {
		offsets[shard] = c.GetOffset()
	}
	return offsets
}

// storedDelivery adapts the stored message of one delivery. Only one from store.edit may be changed.
type storedDelivery interface {
	id() string
	label() string
	isDeleting() bool
	// describe sets the fields that neither the other methods nor the stream provide.
	describe() Delivery

	state() standbyState
	setState(standbyState)
	// activated follows the setState that ends a standby. listed has the stream's listed shards.
	activated(listed []uint32)
	// carriedTo follows the setState that makes the delivery a standby of another stream.
	carriedTo(streamID uint64)
	// restoredAs gives a delivery from a backup its identity, and drops its unfinished work and the texts that can quote records.
	restoredAs(id, label string)
}

// store is the part of the state that holds the deliveries of one kind. Its methods run in Apply, so a change of their
// results needs a feature level (I26).
type store interface {
	// list returns the deliveries of a stream, including those that are being deleted.
	list(s *pb.Stream, streamByID func(uint64) *pb.Stream) []storedDelivery
	count(s *pb.Stream) int
	// edit replaces the wanted deliveries of a stream with copies, and returns those. The caller must own s.
	edit(d *draft, s *pb.Stream, wanted func(standbyFlags) bool) []storedDelivery
	// share makes one stream refer to the deliveries of another, or to none if from is nil.
	share(from, to *pb.Stream)
	// size returns an upper estimate of what the kind adds to a stream's encoded size.
	size(s *pb.Stream) int

	// owns reports whether a command is one of the kind's own, which callers of the API may propose.
	owns(c *pb.Command) bool
	// apply applies such a command.
	apply(d *draft, c *pb.Command) *pb.CommandResult
	// neededLevel is the function neededLevel for such a command.
	neededLevel(c *pb.Command) uint32
	// limitTimes lowers the times in such a command.
	limitTimes(c *pb.Command, latest TimeLimits)
	// transitions returns the states of a stream's deliveries that the controller must end.
	transitions(s *pb.Stream) []Transition

	// refuseDeletion returns nil if the kind lets a stream be deleted.
	refuseDeletion(s *pb.Stream) *pb.CommandResult
	// shardsExpired gets the shards as they were before they expired.
	shardsExpired(d *draft, streamID uint64, expired []*pb.Shard)
	// succeed adapts a stream's deliveries to a successor of the cluster. The caller must own s.
	succeed(s *pb.Stream)
	// turnBack calls limit for each time that must not be in the future. The caller must own s.
	turnBack(s *pb.Stream, limit func(ms *int64))
}

// defaultRules has the methods that a store needs only if its kind has such a rule.
type defaultRules struct{}

func (defaultRules) neededLevel(*pb.Command) uint32              { return 0 }
func (defaultRules) limitTimes(*pb.Command, TimeLimits)          {}
func (defaultRules) transitions(*pb.Stream) []Transition         { return nil }
func (defaultRules) refuseDeletion(*pb.Stream) *pb.CommandResult { return nil }
func (defaultRules) shardsExpired(*draft, uint64, []*pb.Shard)   {}
func (defaultRules) succeed(*pb.Stream)                          {}
func (defaultRules) turnBack(*pb.Stream, func(*int64))           {}

// adaptAll implements store.list for a list of messages.
func adaptAll[M any](list []M, adapt func(M) storedDelivery) (all []storedDelivery) {
	for _, m := range list {
		all = append(all, adapt(m))
	}
	return all
}

// editWanted replaces a list with a copy, in which the wanted messages are copies too. It returns those messages.
func editWanted[M interface {
	proto.Message
	standbyFlags
}](list *[]M, wanted func(standbyFlags) bool) (edited []M) {
	*list = slices.Clone(*list)
	for i, m := range *list {
		if wanted(m) {
			(*list)[i] = proto.CloneOf(m)
			edited = append(edited, (*list)[i])
		}
	}
	return edited
}

func everyDelivery(standbyFlags) bool { return true }

// ownerOf returns the store that applies a command, or nil.
func ownerOf(c *pb.Command) store {
	for _, k := range kinds {
		if k.store.owns(c) {
			return k.store
		}
	}
	return nil
}

// IsDeliveryCommand reports whether a command belongs to one kind of delivery.
func IsDeliveryCommand(c *pb.Command) bool { return ownerOf(c) != nil }

// TimeLimits has the latest times that a command may set, in Unix ms.
type TimeLimits struct {
	TransitionMs int64 // for the end of a state such as DELETING
	ClaimMs      int64 // for the end of a gateway's claim on some work
}

// LimitDeliveryTimes lowers the times in a delivery's command, so that a gateway with a wrong clock can't stop the delivery
// for long. It ignores other commands.
func LimitDeliveryTimes(c *pb.Command, latest TimeLimits) {
	if owner := ownerOf(c); owner != nil {
		owner.limitTimes(c, latest)
	}
}

// Transition is a passing state of a delivery, such as DELETING.
type Transition struct {
	AfterMs int64       // it does not end before this time
	End     *pb.Command // ends it
}

// DeliveryTransitions returns the states of a stream's deliveries that the controller must end.
func DeliveryTransitions(s *pb.Stream) (all []Transition) {
	for _, k := range kinds {
		all = append(all, k.store.transitions(s)...)
	}
	return all
}

// checkDeliveriesAllowDeletion returns the refusal of the last kind that has one.
func checkDeliveriesAllowDeletion(s *pb.Stream) (refusal *pb.CommandResult) {
	for _, k := range kinds {
		refusal = cmp.Or(k.store.refuseDeletion(s), refusal)
	}
	return refusal
}
