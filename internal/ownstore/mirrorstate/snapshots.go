package mirrorstate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

// A replaced lease table is kept as a snapshot: one item that describes it, and its encoded content in numbered parts.
// The description is written first and deleted last, so an interruption leaves no part that nobody would find.

// partBytes is below the lease store's limit for an item.
const partBytes = 256 << 10

// ErrIncomplete means that the saving or the deletion of a snapshot has not finished.
var ErrIncomplete = errors.New("the snapshot of the table is incomplete")

// Snapshot describes the stored content of a lease table that a mirror has replaced together with a stream (M10).
type Snapshot struct {
	StreamID   uint64
	StreamName string
	Table      string
	SavedMs    int64 // by the lease store's clock
	Age        time.Duration

	id    string
	parts int
}

func (s Snapshot) group() string { return ownstore.SnapshotsGroup + "/" + s.id }

func partName(i int) string { return fmt.Sprintf("%06d", i) }

// SaveSnapshot stores the content of a table for a stream that a mirror is about to replace.
func (s Store) SaveSnapshot(ctx context.Context, replaced *pb.Stream, content *pb.TableSnapshot) (Snapshot, error) {
	encoded, err := proto.Marshal(content)
	if err != nil {
		return Snapshot{}, err
	}
	if err := ownstore.Store(s).CreateTableOf(ctx, ownstore.SnapshotsGroup); err != nil {
		return Snapshot{}, err
	}
	parts := slices.Collect(slices.Chunk(encoded, partBytes))
	saved := Snapshot{StreamID: replaced.Id, StreamName: replaced.Name, Table: content.Table.Name, id: rand.Text(), parts: len(parts)}
	writes := []*pb.WriteItem{ownstore.Put(ownstore.SnapshotsGroup, saved.id, nil,
		ownstore.Text("streamId", strconv.FormatUint(saved.StreamID, 10)), ownstore.Text("streamName", saved.StreamName),
		ownstore.Text("table", saved.Table), ownstore.Text("parts", strconv.Itoa(saved.parts)))}
	for i, part := range parts {
		writes = append(writes, ownstore.Put(saved.group(), partName(i), nil, ownstore.Attribute("value", pb.Value_TYPE_B, string(part))))
	}
	return saved, writeInParts(ctx, ownstore.Store(s), writes)
}

// Snapshots returns all snapshots, the newest first.
func (s Store) Snapshots(ctx context.Context) (all []Snapshot, _ error) {
	items, err := ownstore.Store(s).Read(ctx, ownstore.SnapshotsGroup)
	for _, it := range items {
		streamID, badID := strconv.ParseUint(it.Get("streamId"), 10, 64)
		parts, badParts := strconv.Atoi(it.Get("parts"))
		if err := cmp.Or(badID, badParts); err != nil {
			return nil, fmt.Errorf("the snapshot of table %s: %w", it.Get("table"), err)
		}
		all = append(all, Snapshot{
			StreamID: streamID, StreamName: it.Get("streamName"), Table: it.Get("table"), SavedMs: it.WrittenMs, Age: it.Age,
			id: it.Get("name"), parts: parts,
		})
	}
	slices.SortFunc(all, func(a, b Snapshot) int { return cmp.Compare(b.SavedMs, a.SavedMs) })
	return all, err
}

// LoadSnapshot returns the content of a snapshot, or ErrIncomplete.
func (s Store) LoadSnapshot(ctx context.Context, saved Snapshot) (*pb.TableSnapshot, error) {
	parts, err := ownstore.Store(s).Read(ctx, saved.group())
	if err != nil {
		return nil, err
	}
	if len(parts) != saved.parts {
		return nil, ErrIncomplete
	}
	var encoded []byte
	for _, part := range parts {
		encoded = append(encoded, part.Get("value")...)
	}
	content := new(pb.TableSnapshot)
	if err := proto.Unmarshal(encoded, content); err != nil || content.Table == nil {
		return nil, fmt.Errorf("the snapshot of table %s is corrupt", saved.Table)
	}
	return content, nil
}

// DeleteSnapshot deletes a snapshot. It is idempotent.
func (s Store) DeleteSnapshot(ctx context.Context, saved Snapshot) error {
	for i := range saved.parts { // one at a time, because the store limits the work of a call
		if err := ownstore.Store(s).Write(ctx, ownstore.Remove(saved.group(), partName(i))); err != nil {
			return err
		}
	}
	return ownstore.Store(s).Write(ctx, ownstore.Remove(ownstore.SnapshotsGroup, saved.id))
}
