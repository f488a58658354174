// Package assignments keeps in the lease store which gateway works on which mapping or mirror. It has the assignments,
// the gateways' heartbeats and the notices of running calls. One heartbeat renews all assignments of a gateway.
// gateway/delivery/assign has the loop that uses this package.
//
// All items are in ownstore.AssignmentsGroup, and their names tell them apart:
//
//	ID                  an assignment of a mapping or mirror: "value" has the owner; also "epoch" and "stream"
//	gateway/GATEWAY     a heartbeat: "json" has the Offer
//	running/EPOCH       a notice: "json" has the Notice
//	skip/MAPPING/BATCH  a skip request (skips.go)
//
// Each change of an assignment gives it a new epoch, and the owner's writes are conditional on that epoch (Holds). So a gateway
// that has lost an assignment without knowing it can't write.
package assignments

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// HeartbeatLife is how long a gateway's assignments outlast its last heartbeat.
	HeartbeatLife = 10 * time.Second
	// sweepAge is the age below which Sweep keeps any item. The caller's metadata may not have a new mapping or mirror yet.
	sweepAge = 10 * time.Minute

	heartbeatPrefix = "gateway/"
	// noticePrefix sorts after assignments and heartbeats. So a read in pages that finds an assignment free also finds its last notice.
	noticePrefix = "running/"
)

// Store is the view of an ownstore.Store that reads and writes assignments, heartbeats and notices.
type Store ownstore.Store

// Offer is what a gateway tells the others with its heartbeat.
type Offer struct {
	// Capabilities say which mappings or mirrors the gateway accepts from others. Those of mappings are the names of
	// functions, which explains the name in JSON.
	Capabilities []string `json:"functions,omitempty"`
	// MissedMs has the last time at which the gateway could not reach a function, by name and qualifier, or the source of a role.
	MissedMs map[string]int64 `json:"missedMs,omitempty"`
	// Refusals has the store's reason for each mapping or mirror whose assignment or checkpoint it refuses.
	Refusals map[string]string `json:"refusals,omitempty"`
	// FeatureLevel is the metadata level that the gateway supports.
	FeatureLevel uint32 `json:"featureLevel,omitempty"`
}

// Offer renews all assignments of a gateway.
func (s Store) Offer(ctx context.Context, gateway string, o Offer) error {
	return s.putJSON(ctx, heartbeatPrefix+gateway, o)
}

func (s Store) putJSON(ctx context.Context, name string, v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		return err
	}
	// The random value renews the item's age, even if nothing else has changed.
	return s.put(ctx, name, nil, ownstore.Text("value", rand.Text()), ownstore.Text("json", string(encoded)))
}

// put stores an item of the assignments' group. The condition may be nil.
func (s Store) put(ctx context.Context, name string, condition *pb.Expression, attributes ...*pb.Attribute) error {
	return ownstore.Store(s).Write(ctx, ownstore.Put(ownstore.AssignmentsGroup, name, condition, attributes...))
}

// Leave frees all assignments of a gateway.
func (s Store) Leave(ctx context.Context, gateway string) error {
	return ownstore.Store(s).Write(ctx, ownstore.Remove(ownstore.AssignmentsGroup, heartbeatPrefix+gateway))
}

// Notice lists the function calls that still ran when a gateway gave up an assignment. The next owner waits for those calls, so
// that its own calls for the same shards do not overlap them (E9).
type Notice struct {
	Gateway string `json:"gateway"`
	Mapping string `json:"mapping"`
	// Work names the source and the function, for a mapping that replaces a deleted one.
	Work string `json:"work"`
	// Left has, by shard, the time until the last call's timeout.
	Left map[uint32]time.Duration `json:"left"`
	// Age is the time since the notice was posted. All its calls are older.
	Age time.Duration `json:"-"`
}

// Post stores the notice for the assignment with an epoch. It deletes a notice without calls.
func (s Store) Post(ctx context.Context, epoch string, n Notice) error {
	if len(n.Left) == 0 {
		return ownstore.Store(s).Write(ctx, ownstore.Remove(ownstore.AssignmentsGroup, noticePrefix+epoch))
	}
	return s.putJSON(ctx, noticePrefix+epoch, n)
}

// noticeIn reports whether the item is a notice with calls that may still run, and returns those.
func noticeIn(it ownstore.Item) (n Notice, ok bool) {
	if !strings.HasPrefix(it.Get("name"), noticePrefix) || json.Unmarshal([]byte(it.Get("json")), &n) != nil {
		return n, false
	}
	n.Age = it.Age
	for shard := range n.Left {
		n.Left[shard] -= it.Age
		if n.Left[shard] <= 0 {
			delete(n.Left, shard)
		}
	}
	return n, len(n.Left) > 0
}

// Assignment is the permission to write a mapping's checkpoints, or a mirror's status and tables. The zero value stands
// for a mapping or mirror that never had one.
type Assignment struct {
	Epoch   string // random, because a recovery of the store could make a counter repeat
	Owner   string // a gateway that has a heartbeat; empty if the assignment is free
	Lapsed  bool   // the assignment is free only because its owner's heartbeat is old
	Stream  uint64 // the id of the mapping's stream, if the owner has noted it
	Refusal string // why the store refuses the mapping's writes, or empty
}

// Roster shows who works on what.
type Roster struct {
	Assignments map[string]Assignment // by the id of the mapping or mirror
	Gateways    map[string]*Offer     // those that have a heartbeat
	Notices     map[string]Notice     // by epoch
	skips       map[string]bool       // by skipName
}

// Roster reads all assignments, heartbeats, notices and skip requests. It ignores the heartbeat of a gateway below the
// cluster's metadata level, because the brokers send that gateway neither metadata nor records.
func (s Store) Roster(ctx context.Context, level uint32) (Roster, error) {
	items, err := ownstore.Store(s).Read(ctx, ownstore.AssignmentsGroup)
	r := Roster{make(map[string]Assignment), make(map[string]*Offer), make(map[string]Notice), make(map[string]bool)}
	lapsed := make(map[string]bool)
	for _, it := range items {
		gateway, isHeartbeat := strings.CutPrefix(it.Get("name"), heartbeatPrefix)
		switch n, isNotice := noticeIn(it); {
		case isNotice:
			r.Notices[strings.TrimPrefix(it.Get("name"), noticePrefix)] = n
		case isSkipRequest(it):
			r.skips[it.Get("name")] = true
		case !isHeartbeat:
		case it.Age >= HeartbeatLife:
			lapsed[gateway] = true
		default:
			var o Offer
			_ = json.Unmarshal([]byte(it.Get("json")), &o) // an invalid offer has level 0
			if o.FeatureLevel < level {
				continue
			}
			r.Gateways[gateway] = &o
			for mapping, reason := range o.Refusals {
				r.Assignments[mapping] = Assignment{Refusal: reason}
			}
		}
	}
	for _, it := range items {
		// This second pass knows all live gateways. Only assignments have an epoch.
		c := r.Assignments[it.Get("name")]
		c.Epoch, c.Owner = it.Get("epoch"), it.Get("value")
		if c.Epoch != "" {
			if _, alive := r.Gateways[c.Owner]; !alive {
				c.Owner, c.Lapsed = "", lapsed[c.Owner]
			}
			c.Stream, _ = strconv.ParseUint(it.Get("stream"), 10, 64)
			r.Assignments[it.Get("name")] = c
		}
	}
	return r, err
}

// All returns the assignments, by the id of the mapping or mirror.
func (s Store) All(ctx context.Context, level uint32) (map[string]Assignment, error) {
	r, err := s.Roster(ctx, level)
	return r.Assignments, err
}

// Take sets the owner of an assignment, with a new epoch. It fails with ownstore.ErrLost unless the assignment still has
// the previous epoch. With an empty owner, any gateway may take the assignment again at once.
func (s Store) Take(ctx context.Context, id, previous, owner string) (epoch string, err error) {
	return s.TakeWithStream(ctx, 0, id, previous, owner)
}

// TakeWithStream is like Take, and notes the mapping's stream.
func (s Store) TakeWithStream(ctx context.Context, stream uint64, id, previous, owner string) (epoch string, err error) {
	epoch = rand.Text()
	was := hasEpoch(previous)
	if previous == "" {
		was = ownstore.Absent("epoch")
	}
	// The new epoch passes the condition too, because the store may retry a write that has succeeded.
	return epoch, s.put(ctx, id, ownstore.Or(was, hasEpoch(epoch)),
		epochOf(epoch), ownstore.Text("value", owner), ownstore.Text("stream", strconv.FormatUint(stream, 10)))
}

// epochOf returns the attribute that has an epoch. Releases up to 1.4.0 stored the epochs of some mappings as bytes, and marked
// them with a prefix.
func epochOf(epoch string) *pb.Attribute {
	if strings.HasPrefix(epoch, "reserved/") {
		return ownstore.Attribute("epoch", pb.Value_TYPE_B, epoch)
	}
	return ownstore.Text("epoch", epoch)
}

// Drop deletes the assignment of a deleted mapping. It fails with ownstore.ErrLost unless the assignment has this epoch.
func (s Store) Drop(ctx context.Context, mapping, epoch string) error {
	w := ownstore.Remove(ownstore.AssignmentsGroup, mapping)
	w.Condition = hasEpoch(epoch)
	return ownstore.Store(s).Write(ctx, w)
}

func hasEpoch(epoch string) *pb.Expression {
	return ownstore.Compare(pb.Expression_KIND_EQ, epochOf(epoch))
}

// Holds returns the part of a transaction that fails unless an assignment has this epoch.
func Holds(id, epoch string) *pb.WriteItem {
	w := ownstore.Put(ownstore.AssignmentsGroup, id, hasEpoch(epoch))
	w.Kind = pb.WriteItem_KIND_CHECK
	return w
}

// Sweep deletes old heartbeats, and the old assignments, checkpoints and statuses that nobody needs. needed is asked about
// each checkpoint, and with the shard -1 about each assignment and each mirror's status.
func (s Store) Sweep(ctx context.Context, needed func(mapping string, shard int) bool) error {
	items, err := ownstore.Store(s).Read(ctx, "")
	assignments, errAssignments := ownstore.Store(s).Read(ctx, ownstore.AssignmentsGroup)
	mirrors, errMirrors := ownstore.Store(s).Read(ctx, ownstore.MirrorsGroup)
	err = cmp.Or(err, errAssignments, errMirrors)
	var writes []*pb.WriteItem
	for _, it := range slices.Concat(items, assignments, mirrors) {
		group, name := it.Get("group"), it.Get("name")
		mapping, shard := name, -1
		if group != ownstore.AssignmentsGroup && group != ownstore.MirrorsGroup {
			mapping = group
			shard, _ = strconv.Atoi(name)
		}
		if isSkipRequest(it) {
			continue
		}
		if _, running := noticeIn(it); !running && it.Age > sweepAge && (strings.HasPrefix(name, heartbeatPrefix) || !needed(mapping, shard)) {
			writes = append(writes, ownstore.Remove(group, name))
		}
	}
	for some := range slices.Chunk(writes, ownstore.MaxWrites) {
		err = cmp.Or(err, ownstore.Store(s).Write(ctx, some...))
	}
	return err
}
