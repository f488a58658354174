package mappingstate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// This file has the table of assignments, beats and notices. Release 1.0.0 ignores offers and notices.

// noticePrefix sorts after assignments and beats. So a read in pages that finds an assignment free also finds its last notice.
const noticePrefix = "running/"

// Offer is what a gateway tells the others with its beat.
type Offer struct {
	// Functions are those for which the gateway accepts mappings from others.
	Functions []string `json:"functions,omitempty"`
	// MissedMs has the last time at which the gateway could not reach a function, by name and qualifier.
	MissedMs map[string]int64 `json:"missedMs,omitempty"`
	// Refusals has the store's reason for each mapping whose assignment or checkpoint it refuses.
	Refusals map[string]string `json:"refusals,omitempty"`
}

// Beat renews all assignments of a gateway, and offers nothing.
func (s Store) Beat(ctx context.Context, gateway string) error { return s.Offer(ctx, gateway, Offer{}) }

// Offer renews all assignments of a gateway.
func (s Store) Offer(ctx context.Context, gateway string, o Offer) error {
	return s.putJSON(ctx, beatPrefix+gateway, o)
}

func (s Store) putJSON(ctx context.Context, name string, v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		return err
	}
	// The random value renews the item's age, even if nothing else has changed.
	return s.write(ctx, put(assignmentsGroup, name, nil, text("value", rand.Text()), text("json", string(encoded))))
}

// Leave frees all assignments of a gateway.
func (s Store) Leave(ctx context.Context, gateway string) error {
	return s.write(ctx, remove(assignmentsGroup, beatPrefix+gateway))
}

// Notice lists the calls that still ran when a gateway gave up an assignment. Successors wait for them (E9).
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
		return s.write(ctx, remove(assignmentsGroup, noticePrefix+epoch))
	}
	return s.putJSON(ctx, noticePrefix+epoch, n)
}

// notice reports whether the item is a notice with calls that may still run, and returns those.
func (it item) notice() (n Notice, ok bool) {
	if !strings.HasPrefix(it.get("name"), noticePrefix) || json.Unmarshal([]byte(it.get("json")), &n) != nil {
		return n, false
	}
	n.Age = it.age
	for shard := range n.Left {
		if n.Left[shard] -= it.age; n.Left[shard] <= 0 {
			delete(n.Left, shard)
		}
	}
	return n, len(n.Left) > 0
}

// Assignment is the right to write a mapping's checkpoints. The zero value stands for a mapping that never had one.
type Assignment struct {
	Epoch   string // random, because a recovery of the store could make a counter repeat
	Owner   string // a gateway that has a beat; empty if the assignment is free
	Lapsed  bool   // the assignment is free only because its owner's beat is old
	Stream  uint64 // the id of the mapping's stream, if the owner has noted it
	Refusal string // why the store refuses the mapping's writes, or empty
}

// Roster shows who works on what.
type Roster struct {
	Assignments map[string]Assignment // by mapping
	Gateways    map[string]*Offer     // those that have a beat; nil for release 1.0.0
	Notices     map[string]Notice     // by epoch
}

// Roster reads all assignments, beats and notices.
func (s Store) Roster(ctx context.Context) (Roster, error) {
	items, err := s.read(ctx, assignmentsGroup)
	r := Roster{make(map[string]Assignment), make(map[string]*Offer), make(map[string]Notice)}
	lapsed := make(map[string]bool)
	for _, it := range items {
		gateway, isBeat := strings.CutPrefix(it.get("name"), beatPrefix)
		switch n, isNotice := it.notice(); {
		case isNotice:
			r.Notices[strings.TrimPrefix(it.get("name"), noticePrefix)] = n
		case !isBeat:
		case it.age >= BeatLife:
			lapsed[gateway] = true
		default:
			var o Offer
			if r.Gateways[gateway] = nil; json.Unmarshal([]byte(it.get("json")), &o) == nil {
				r.Gateways[gateway] = &o
			}
			for mapping, reason := range o.Refusals {
				r.Assignments[mapping] = Assignment{Refusal: reason}
			}
		}
	}
	for _, it := range items {
		c := r.Assignments[it.get("name")]
		if c.Epoch, c.Owner = it.get("epoch"), it.get("value"); c.Epoch != "" {
			if _, alive := r.Gateways[c.Owner]; !alive {
				c.Owner, c.Lapsed = "", lapsed[c.Owner]
			}
			c.Stream, _ = strconv.ParseUint(it.get("stream"), 10, 64)
			r.Assignments[it.get("name")] = c
		}
	}
	return r, err
}

// Assignments returns the assignments by mapping.
func (s Store) Assignments(ctx context.Context) (map[string]Assignment, error) {
	r, err := s.Roster(ctx)
	return r.Assignments, err
}

// Take sets the owner of a mapping's assignment, with a new epoch. It fails with ErrLost unless the assignment still has the
// previous epoch. With an empty owner, any gateway may take the assignment again at once.
func (s Store) Take(ctx context.Context, mapping, previous, owner string) (epoch string, err error) {
	return s.TakeIn(ctx, 0, mapping, previous, owner)
}

// TakeIn is like Take, and notes the mapping's stream.
func (s Store) TakeIn(ctx context.Context, stream uint64, mapping, previous, owner string) (epoch string, err error) {
	if epoch = rand.Text(); strings.HasPrefix(previous, reservedPrefix) {
		epoch = reservedPrefix + epoch
	}
	was := hasEpoch(previous)
	if previous == "" {
		was = absent("epoch")
	}
	return epoch, s.write(ctx, put(assignmentsGroup, mapping, or(was, hasEpoch(epoch)),
		epochOf(epoch), text("value", owner), text("stream", strconv.FormatUint(stream, 10))))
}

// reservedPrefix begins each epoch of a reserved assignment.
const reservedPrefix = "reserved/"

// Reserve creates a free assignment that release 1.0.0 can read, but never take. The mapping must not exist yet.
func (s Store) Reserve(ctx context.Context, mapping string) (epoch string, err error) {
	epoch = reservedPrefix + rand.Text()
	return epoch, s.write(ctx, put(assignmentsGroup, mapping, or(absent("epoch"), hasEpoch(epoch)), epochOf(epoch)))
}

// epochOf stores a reserved epoch as bytes. Release 1.0.0 compares it with a string, so its condition fails.
func epochOf(epoch string) *pb.Attribute {
	if strings.HasPrefix(epoch, reservedPrefix) {
		return attribute("epoch", pb.Value_TYPE_B, epoch)
	}
	return text("epoch", epoch)
}

// Drop deletes the assignment of a deleted mapping. It fails with ErrLost unless the assignment has this epoch.
func (s Store) Drop(ctx context.Context, mapping, epoch string) error {
	w := remove(assignmentsGroup, mapping)
	w.Condition = hasEpoch(epoch)
	return s.write(ctx, w)
}

func hasEpoch(epoch string) *pb.Expression {
	return compare(pb.Expression_KIND_EQ, epochOf(epoch))
}
