package mappingstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// This file builds the lease store's requests, and reads its answers.

const (
	writesAtOnce = 100 // the store's limit for a transaction
	codeNoTable  = "ResourceNotFoundException"
)

// ErrNoTable means that a write needs Store.Create first.
var ErrNoTable = errors.New("the lease store has no table for mappings")

func tableOf(group string) string {
	if group == assignmentsGroup || group == mirrorsGroup {
		return Prefix + assignmentsGroup
	}
	return Prefix + "checkpoints"
}

// call returns an error for each refusal, except for the one with the code harmless.
func (s Store) call(ctx context.Context, request *pb.LeaseRequest, harmless string) (*pb.LeaseResponse, error) {
	request.Caller = Prefix
	r, err := s(ctx, request)
	switch f := r.GetFailure(); {
	case err != nil:
		return nil, fmt.Errorf("lease store: %w", err)
	case f == nil || f.Code == harmless:
		return r, nil
	case f.Code == codeNoTable:
		return nil, ErrNoTable
	case slices.ContainsFunc(f.Reasons, func(f *pb.LeaseFailure) bool { return strings.HasPrefix(f.GetCode(), "ConditionalCheckFailed") }):
		return nil, ErrLost
	default:
		return nil, fmt.Errorf("lease store: %s", f.Message)
	}
}

func (s Store) write(ctx context.Context, writes ...*pb.WriteItem) error {
	_, err := s.call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: writes, Transaction: true}}}, "")
	return err
}

type item struct {
	*pb.Item
	age       time.Duration // since its last write, by the store's clock
	writtenMs int64
}

func (it item) get(name string) string { return string(leasestore.Get(it.Item, name).GetScalar()) }

// read returns the items of a group, or all checkpoints if group is empty. After an error, it returns none.
func (s Store) read(ctx context.Context, group string) ([]item, error) {
	if group == "" {
		return s.search(ctx, tableOf(group), nil)
	}
	return s.search(ctx, tableOf(group), compare(pb.Expression_KIND_EQ, text("group", group)))
}

func (s Store) search(ctx context.Context, table string, key *pb.Expression) (items []item, err error) {
	for page := (*pb.LeaseResponse)(nil); page == nil || page.LastKey != nil; {
		search := &pb.SearchItems{Table: table, KeyCondition: key, After: page.GetLastKey()}
		if page, err = s.call(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: search}}, codeNoTable); err != nil {
			return nil, err
		}
		for i, encoded := range page.Items {
			it := item{new(pb.Item), time.Duration(page.NowMs-page.WrittenMs[i]) * time.Millisecond, page.WrittenMs[i]}
			if err := proto.Unmarshal(encoded, it.Item); err != nil {
				return nil, err
			}
			items = append(items, it)
		}
	}
	return items, nil
}

func put(group, name string, condition *pb.Expression, more ...*pb.Attribute) *pb.WriteItem {
	all := append(more, text("group", group), text("name", name))
	slices.SortFunc(all, func(a, b *pb.Attribute) int { return cmp.Compare(a.Name, b.Name) })
	return &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: tableOf(group), Item: &pb.Item{Attributes: all}, Condition: condition}
}

func remove(group, name string) *pb.WriteItem {
	w := put(group, name, nil)
	w.Kind = pb.WriteItem_KIND_DELETE
	return w
}

func attribute(name string, kind pb.Value_Type, scalar string) *pb.Attribute {
	return &pb.Attribute{Name: name, Value: &pb.Value{Type: kind, Scalar: []byte(scalar)}}
}

func text(name, value string) *pb.Attribute { return attribute(name, pb.Value_TYPE_S, value) }

// compare compares the stored attribute of that name with a's value.
func compare(kind pb.Expression_Kind, a *pb.Attribute) *pb.Expression {
	return &pb.Expression{Kind: kind, Arguments: []*pb.Expression{stored(a.Name), {Kind: pb.Expression_KIND_VALUE, Value: a.Value}}}
}

func absent(name string) *pb.Expression {
	exists := &pb.Expression{Kind: pb.Expression_KIND_EXISTS, Arguments: []*pb.Expression{stored(name)}}
	return &pb.Expression{Kind: pb.Expression_KIND_NOT, Arguments: []*pb.Expression{exists}}
}

func or(a, b *pb.Expression) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_OR, Arguments: []*pb.Expression{a, b}}
}

func stored(name string) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_PATH, Path: &pb.Path{Steps: []*pb.PathStep{{Name: name}}}}
}
