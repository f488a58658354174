// Package mirrorstate keeps a mirror's status and its copies of lease tables in the lease store. Both need the mirror's
// assignment for a write.
//
// A mirror is a stream that copies a stream of another cluster. It can also copy the lease tables in which that stream's
// consumers keep their checkpoints. Such a table is locked: Table.Mirror names the mirror, and the store accepts only changes
// that name it too.
package mirrorstate

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// copyBytes keeps a transaction below the store's limit, even with one more item of the largest size.
	copyBytes = 512 << 10
	codeOther = "ValidationException" // the store's code for a table that is not the mirror's
)

// Store is the view of an ownstore.Store that reads and writes the state of mirrors.
type Store ownstore.Store

// SavedMirror is a mirror's status with the time since it was saved.
type SavedMirror struct {
	*pb.MirrorStatus
	Age time.Duration
}

// SaveMirror stores a mirror's status. It fails with ownstore.ErrLost unless the assignment has this epoch. The status's count of
// gaps in the copied records serves as its version, so the call also fails if the stored status has more gaps. A delayed write
// thus can't hide a gap (M1).
func (s Store) SaveMirror(ctx context.Context, mirror, epoch string, status *pb.MirrorStatus) error {
	encoded, err := proto.Marshal(status)
	if err != nil {
		return err
	}
	put := ownstore.PutVersion(ownstore.MirrorsGroup, mirror, status.Gaps, encoded)
	return ownstore.Store(s).Write(ctx, assignments.Holds(mirror, epoch), put)
}

// Mirrors returns the status of each mirror that has saved one, by the mirror's id.
func (s Store) Mirrors(ctx context.Context) (map[string]SavedMirror, error) {
	items, err := ownstore.Store(s).Read(ctx, ownstore.MirrorsGroup)
	all := make(map[string]SavedMirror)
	for _, it := range items {
		saved := SavedMirror{new(pb.MirrorStatus), it.Age}
		if err := proto.Unmarshal([]byte(it.Get("value")), saved.MirrorStatus); err != nil {
			return nil, err
		}
		all[it.Get("name")] = saved
	}
	return all, err
}

// Copy is a mirror's copy of a lease table. While it is locked, only that mirror can change it (M5).
type Copy struct {
	store         ownstore.Store
	mirror, table string
}

// Copy returns a handle whose requests name the mirror. It does not call the store.
func (s Store) Copy(mirror, table string) Copy {
	return Copy{func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		request.Mirror = mirror
		return s(ctx, request)
	}, mirror, table}
}

// Describe returns the table of the copy's name, whoever it belongs to, or nil.
func (c Copy) Describe(ctx context.Context) (*pb.Table, error) {
	r, err := c.store.Call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_DescribeTable{DescribeTable: c.table}}, ownstore.CodeNoTable)
	if len(r.GetTables()) == 0 {
		return nil, err
	}
	return r.Tables[0], nil
}

// ErrNotCopy means that a table is missing, or belongs to somebody else.
var ErrNotCopy = errors.New("a client has deleted or taken over the mirror's copy")

// Create creates the locked table. It fails with ErrNotCopy if somebody else has a table of that name.
func (c Copy) Create(ctx context.Context, t *pb.Table) error {
	t = proto.CloneOf(t)
	t.Name, t.Mirror = c.table, c.mirror
	if _, err := c.store.Call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: t}}, "ResourceInUseException"); err != nil {
		return err
	}
	_, err := c.own(ctx)
	return err
}

// own returns the table, or ErrNotCopy if it is missing or is not the mirror's.
func (c Copy) own(ctx context.Context) (*pb.Table, error) {
	t, err := c.Describe(ctx)
	if err == nil && t.GetMirror() != c.mirror {
		return nil, ErrNotCopy
	}
	return t, err
}

// Unlock gives the table to clients permanently, if it is still the mirror's.
func (c Copy) Unlock(ctx context.Context) error {
	return c.ifLocked(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: &pb.UpdateTable{Name: c.table, Release: true}}})
}

// ifLocked sends a request for the table. It is no error if the table is missing or is not the mirror's.
func (c Copy) ifLocked(ctx context.Context, request *pb.LeaseRequest) error {
	if _, err := c.store.Call(ctx, request, codeOther); !errors.Is(err, ownstore.ErrNoTable) {
		return err
	}
	return nil
}

// Replace gives the table exactly these items. It fails with ownstore.ErrLost unless the mirror's assignment has this epoch. It
// may need several transactions, so it deletes last: a parent shard's lease must not vanish before its children's leases exist.
func (c Copy) Replace(ctx context.Context, epoch string, items []*pb.Item) error {
	t, err := c.own(ctx)
	if err != nil {
		return err
	}
	stored, err := c.store.Search(ctx, c.table, nil)
	if err != nil {
		return err
	}
	type key [2]string
	keyOf := func(it *pb.Item) (k key) {
		for i, part := range t.Key {
			k[i] = string(leasestore.Get(it, part.Name).GetScalar())
		}
		return k
	}
	left := make(map[key]*pb.Item, len(stored))
	for _, it := range stored {
		left[keyOf(it.Item)] = it.Item
	}
	var writes []*pb.WriteItem
	for _, it := range items {
		if !proto.Equal(it, left[keyOf(it)]) {
			writes = append(writes, &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: c.table, Item: it})
		}
		delete(left, keyOf(it))
	}
	for _, it := range stored {
		if left[keyOf(it.Item)] != nil {
			// A deletion names only the item's key.
			it.Attributes = slices.DeleteFunc(it.Attributes, func(a *pb.Attribute) bool {
				return !slices.ContainsFunc(t.Key, func(part *pb.KeyPart) bool { return part.Name == a.Name })
			})
			writes = append(writes, &pb.WriteItem{Kind: pb.WriteItem_KIND_DELETE, Table: c.table, Item: it.Item})
		}
	}
	return writeInParts(ctx, c.store, writes, assignments.Holds(c.mirror, epoch))
}
