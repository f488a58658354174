// Package ownstore is the part of the lease store in which gateways keep their own state. The lease store is the cluster's
// DynamoDB-style table store. This package has the tables and builds the requests. The packages below it hold one kind of state
// each: assignments, checkpoints and mirrorstate.
//
// Each item has the hash key "group" and the range key "name". There are three tables:
//
//   - The checkpoints of event source mappings. The group is a mapping's id, and the name is a shard's number.
//   - AssignmentsGroup and MirrorsGroup. One query shows which gateway works on what. The table is separate, so that too many
//     checkpoints can't keep a gateway from writing its heartbeat.
//   - SnapshotsGroup. This table is created when a mirror first replaces a lease table.
package ownstore

import (
	"context"
	"errors"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// These names are stored, so they must not change.
const (
	// Prefix begins the tables' names. DynamoDB's API refuses such names, so clients can't reach them.
	Prefix = leasestore.OwnPrefix + "mappings:"
	// AssignmentsGroup has the assignments, the beats and the notices.
	AssignmentsGroup = "claims"
	// MirrorsGroup has the status of each mirror.
	MirrorsGroup = "mirrors"
	// SnapshotsGroup lists the snapshots of replaced lease tables. It also begins the name of each group with a snapshot's content.
	SnapshotsGroup = "snapshots"
)

var (
	// ErrLost means that a write's condition has failed: the assignment has another epoch than the caller thinks (E3).
	ErrLost = errors.New("the assignment has changed meanwhile")
	// ErrNoTable means that a write needs Store.Create first.
	ErrNoTable = errors.New("the lease store has no table for mappings")
)

// Store calls the lease store's leader. It may retry each request. It returns an error only if it has no response
// from the lease store. If the lease store does not exist, it responds as an empty one.
type Store func(context.Context, *pb.LeaseRequest) (*pb.LeaseResponse, error)

// Create creates the tables, unless they exist. Until then, reads find nothing, and writes fail.
func (s Store) Create(ctx context.Context) error {
	if err := s.CreateTableOf(ctx, ""); err != nil {
		return err
	}
	return s.CreateTableOf(ctx, AssignmentsGroup)
}

// CreateTableOf creates the table that has a group, unless it exists.
func (s Store) CreateTableOf(ctx context.Context, group string) error {
	key := []*pb.KeyPart{{Name: "group", Type: pb.Value_TYPE_S}, {Name: "name", Type: pb.Value_TYPE_S}}
	create := &pb.LeaseRequest_CreateTable{CreateTable: &pb.Table{Name: TableOf(group), Key: key}}
	_, err := s.Call(ctx, &pb.LeaseRequest{Call: create}, "ResourceInUseException")
	return err
}
