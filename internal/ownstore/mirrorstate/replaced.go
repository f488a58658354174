package mirrorstate

import (
	"context"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

// ReplacedTable is a table of clients that was deleted to make room for a mirror's copy.
type ReplacedTable struct {
	Definition *pb.Table
	store      ownstore.Store
	items      []ownstore.Item
}

// DeleteForCopy deletes a table unless it is a mirror's copy or protected, and returns what it held.
func (s Store) DeleteForCopy(ctx context.Context, t *pb.Table) (*ReplacedTable, error) {
	asClient := s.Copy("", t.Name)
	items, err := asClient.store.Search(ctx, t.Name, nil)
	if err != nil {
		return nil, err
	}
	return &ReplacedTable{t, asClient.store, items}, asClient.Delete(ctx)
}

// Restore creates the table again with its items. It fails if a table of that name exists.
func (r *ReplacedTable) Restore(ctx context.Context) error {
	create := &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: r.Definition}}
	if _, err := r.store.Call(ctx, create, ""); err != nil {
		return err
	}
	var writes []*pb.WriteItem
	for _, it := range r.items {
		writes = append(writes, &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: r.Definition.Name, Item: it.Item})
	}
	return writeInParts(ctx, r.store, writes)
}

// Tag adds tags to the table, if it is still the mirror's.
func (c Copy) Tag(ctx context.Context, tags map[string]string) error {
	return c.ifLocked(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: &pb.UpdateTable{Name: c.table, Tags: tags}}})
}

// writeInParts makes the writes in as many transactions as they need. Each transaction includes the conditions.
func writeInParts(ctx context.Context, store ownstore.Store, writes []*pb.WriteItem, conditions ...*pb.WriteItem) error {
	for len(writes) > 0 {
		some := append([]*pb.WriteItem{}, conditions...)
		for size := 0; len(writes) > 0 && len(some) < ownstore.MaxWrites && size < copyBytes; writes = writes[1:] {
			some, size = append(some, writes[0]), size+proto.Size(writes[0])
		}
		if err := store.Write(ctx, some...); err != nil {
			return err
		}
	}
	return nil
}
