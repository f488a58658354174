package mirrorstate

import (
	"context"
	"crypto/rand"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

// A mirror can replace a lease table that belongs to clients with its own copy, which is locked against them. This file has
// the calls that read, delete and restore such a table.

// ReadTable returns a snapshot of a table.
func (s Store) ReadTable(ctx context.Context, t *pb.Table) (*pb.TableSnapshot, error) {
	items, err := ownstore.Store(s).Search(ctx, t.Name, nil)
	snapshot := &pb.TableSnapshot{Table: t}
	for _, it := range items {
		snapshot.Items = append(snapshot.Items, it.Item)
	}
	return snapshot, err
}

// RestoreTable creates a table of clients from a snapshot. It fails with ErrNotCopy if the name is taken. The table is locked
// until it is complete, so an interruption leaves an abandoned copy, and not a table of clients with missing items.
func (s Store) RestoreTable(ctx context.Context, name string, snapshot *pb.TableSnapshot) error {
	// A random id, which no mirror has, holds the lock.
	c := s.Copy(rand.Text(), name)
	if err := c.Create(ctx, snapshot.Table); err != nil {
		return err
	}
	var writes []*pb.WriteItem
	for _, it := range snapshot.Items {
		writes = append(writes, &pb.WriteItem{Kind: pb.WriteItem_KIND_PUT, Table: name, Item: it})
	}
	if err := writeInParts(ctx, c.store, writes); err != nil {
		return err
	}
	return c.Unlock(ctx)
}

// DeleteTable deletes a table that the caller has seen, even if it was protected then. It does nothing if the table has
// changed its owner or has been protected since. It is one call, so that an interruption can't leave the table unprotected.
func (s Store) DeleteTable(ctx context.Context, seen *pb.Table) error {
	return s.Copy(seen.Mirror, seen.Name).ifLocked(ctx, &pb.LeaseRequest{
		Call:             &pb.LeaseRequest_DeleteTable{DeleteTable: seen.Name},
		IgnoreProtection: seen.Protected,
	})
}

// Tag adds tags to the table, if it is still the mirror's.
func (c Copy) Tag(ctx context.Context, tags map[string]string) error {
	return c.ifLocked(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: &pb.UpdateTable{Name: c.table, Tags: tags}}})
}

// Protect enables the table's deletion protection, if the table is still the mirror's.
func (c Copy) Protect(ctx context.Context) error {
	return c.ifLocked(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: &pb.UpdateTable{Name: c.table, Protected: new(true)}}})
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
