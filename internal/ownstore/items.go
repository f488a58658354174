package ownstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// This file builds the lease store's requests, and reads its responses.

const (
	// MaxWrites is the lease store's limit for a transaction.
	MaxWrites = 100
	// CodeNoTable is the lease store's code for a missing table.
	CodeNoTable = "ResourceNotFoundException"
)

// TableOf returns the name of the table that has a group. Any unknown group, including "", selects the table of checkpoints.
func TableOf(group string) string {
	if group == AssignmentsGroup || group == MirrorsGroup {
		return Prefix + AssignmentsGroup
	}
	if strings.HasPrefix(group, SnapshotsGroup) {
		return Prefix + SnapshotsGroup
	}
	return Prefix + "checkpoints"
}

// Call sends a request. It returns an error for each refusal, except for the one whose code is harmless, which may be "".
func (s Store) Call(ctx context.Context, request *pb.LeaseRequest, harmless string) (*pb.LeaseResponse, error) {
	request.Caller = Prefix
	r, err := s(ctx, request)
	switch f := r.GetFailure(); {
	case err != nil:
		return nil, fmt.Errorf("lease store: %w", err)
	case f == nil || f.Code == harmless:
		return r, nil
	case f.Code == CodeNoTable:
		return nil, ErrNoTable
	case slices.ContainsFunc(f.Reasons, func(f *pb.LeaseFailure) bool { return strings.HasPrefix(f.GetCode(), "ConditionalCheckFailed") }):
		return nil, ErrLost
	default:
		return nil, fmt.Errorf("lease store: %s", f.Message)
	}
}

// Write makes the writes in one transaction.
func (s Store) Write(ctx context.Context, writes ...*pb.WriteItem) error {
	_, err := s.Call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: writes, Transaction: true}}}, "")
	return err
}

// Item is a stored item with the time of its last write.
type Item struct {
	*pb.Item
	Age       time.Duration // since its last write, by the store's clock
	WrittenMs int64
}

// Get returns a scalar attribute, or "" if the item lacks it.
func (it Item) Get(name string) string { return string(leasestore.Get(it.Item, name).GetScalar()) }

// Read returns the items of a group, or all checkpoints if group is empty. After an error, it returns none.
func (s Store) Read(ctx context.Context, group string) ([]Item, error) {
	if group == "" {
		return s.Search(ctx, TableOf(group), nil)
	}
	return s.Search(ctx, TableOf(group), Compare(pb.Expression_KIND_EQ, Text("group", group)))
}

// Search returns the items of a table that match a key condition, or all if key is nil.
func (s Store) Search(ctx context.Context, table string, key *pb.Expression) (items []Item, err error) {
	for page := (*pb.LeaseResponse)(nil); page == nil || page.LastKey != nil; {
		search := &pb.SearchItems{Table: table, KeyCondition: key, After: page.GetLastKey()}
		if page, err = s.Call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: search}}, CodeNoTable); err != nil {
			return nil, err
		}
		for i, encoded := range page.Items {
			it := Item{new(pb.Item), time.Duration(page.NowMs-page.WrittenMs[i]) * time.Millisecond, page.WrittenMs[i]}
			if err := proto.Unmarshal(encoded, it.Item); err != nil {
				return nil, err
			}
			items = append(items, it)
		}
	}
	return items, nil
}

// Put returns a write that stores an item. The condition may be nil.
func Put(group, name string, condition *pb.Expression, more ...*pb.Attribute) *pb.WriteItem {
	all := append(more, Text("group", group), Text("name", name))
	slices.SortFunc(all, func(a, b *pb.Attribute) int { return cmp.Compare(a.Name, b.Name) })
	return &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: TableOf(group), Item: &pb.Item{Attributes: all}, Condition: condition}
}

// PutVersion returns a write that fails if the stored value has a higher version.
func PutVersion(group, name string, number uint64, value []byte) *pb.WriteItem {
	version := Attribute("version", pb.Value_TYPE_N, strconv.FormatUint(number, 10))
	notOlder := Or(Absent("version"), Compare(pb.Expression_KIND_LE, version))
	return Put(group, name, notOlder, Attribute("value", pb.Value_TYPE_B, string(value)), version)
}

// Remove returns a write that deletes an item.
func Remove(group, name string) *pb.WriteItem {
	w := Put(group, name, nil)
	w.Kind = pb.WriteItem_KIND_DELETE
	return w
}

func Attribute(name string, kind pb.Value_Type, scalar string) *pb.Attribute {
	return &pb.Attribute{Name: name, Value: &pb.Value{Type: kind, Scalar: []byte(scalar)}}
}

// Text returns a string attribute.
func Text(name, value string) *pb.Attribute { return Attribute(name, pb.Value_TYPE_S, value) }

// Compare compares the stored attribute of that name with a's value.
func Compare(kind pb.Expression_Kind, a *pb.Attribute) *pb.Expression {
	return &pb.Expression{Kind: kind, Arguments: []*pb.Expression{stored(a.Name), {Kind: pb.Expression_KIND_VALUE, Value: a.Value}}}
}

// Absent returns the condition that the stored item lacks an attribute.
func Absent(name string) *pb.Expression {
	exists := &pb.Expression{Kind: pb.Expression_KIND_EXISTS, Arguments: []*pb.Expression{stored(name)}}
	return &pb.Expression{Kind: pb.Expression_KIND_NOT, Arguments: []*pb.Expression{exists}}
}

// Or returns the condition that a or b holds.
func Or(a, b *pb.Expression) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_OR, Arguments: []*pb.Expression{a, b}}
}

func stored(name string) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_PATH, Path: &pb.Path{Steps: []*pb.PathStep{{Name: name}}}}
}
