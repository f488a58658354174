package replaced

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A lease table has the checkpoints of a KCL application. When a mirror replaces a stream, the stream's tables are kept as
// snapshots. This file turns them into tables again if an operator undeletes the stream.

// abandonedAfter is how long a request may take from the replacement of a table to that of its stream.
const abandonedAfter = time.Minute

const restoredLater = `its lease tables may not be back yet, so start their applications only after a broker logs "restored a lease table"`

// RestoreTables restores the lease tables of a stream that was just undeleted, and returns a message for the operator.
func (k *Keeper) RestoreTables(ctx context.Context, streamID uint64) string {
	if !k.started.Load() {
		return restoredLater
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	store := mirrorstate.Store(k.Cluster().OwnStore())
	snapshots, err := store.Snapshots(ctx)
	var messages []string
	for _, saved := range snapshots {
		if saved.StreamID != streamID {
			continue
		}
		name, failure := k.restore(ctx, store, saved)
		err = errors.Join(err, failure)
		if name == saved.Table {
			messages = append(messages, "lease table "+name+" is back")
		} else if name != "" {
			messages = append(messages, "lease table "+saved.Table+" is back as "+name)
		}
	}
	if err != nil {
		messages = append(messages, fmt.Sprintf("%s (%v)", restoredLater, err))
	}
	return strings.Join(messages, "; ")
}

// settle deletes a snapshot if its stream is permanently deleted, and keeps it while the stream can be undeleted.
//
// A stream that is not deleted has a snapshot only during a replacement or an undelete, or after one was interrupted. settle
// then restores the snapshot, unless a replacement may still be running: the snapshot, or the mirror's table that has taken
// its name, is younger than abandonedAfter.
func (k *Keeper) settle(ctx context.Context, store mirrorstate.Store, saved mirrorstate.Snapshot) error {
	state := k.Meta.State()
	switch s := state.Stream(saved.StreamID); {
	case metadata.IsSoftDeleted(s), saved.StreamID >= state.Cluster().GetNextStreamId(): // a deposed leader may not know the stream
		return nil
	case s == nil || metadata.IsDeleted(s):
		return store.DeleteSnapshot(ctx, saved)
	case saved.Age.Abs() < abandonedAfter:
		return nil
	}
	local, err := store.Copy("", saved.Table).Describe(ctx)
	if err != nil {
		return err
	}
	localAge := saved.Age - time.Duration(local.GetCreatedMs()-saved.SavedMs)*time.Millisecond
	if local.GetMirror() != "" && localAge.Abs() < abandonedAfter { // the operator is retrying the replacement
		return nil
	}
	_, err = k.restore(ctx, store, saved)
	return err
}

// restore turns a snapshot into a table, deletes the snapshot, and returns the table's name. It returns "" if there is
// nothing to restore: the snapshot is incomplete, the original table still exists, or the stream has been replaced again.
//
// The table gets its old name, unless the stream has returned under another name, or a table that is in use has the name. It
// is then called NAME.restored-TIME, with NAME cut to 230 characters to stay within the 255 of a table name. That name
// depends only on the snapshot, so restore can be repeated after an interruption.
func (k *Keeper) restore(ctx context.Context, store mirrorstate.Store, saved mirrorstate.Snapshot) (string, error) {
	content, err := store.LoadSnapshot(ctx, saved)
	if errors.Is(err, mirrorstate.ErrIncomplete) {
		return "", store.DeleteSnapshot(ctx, saved)
	}
	if err != nil {
		return "", err
	}
	m := k.Cluster().Meta
	owner := m.Stream(saved.StreamID)
	if owner == nil { // it has been replaced again
		return "", nil
	}
	if tag, ok := content.Table.Tags[lag.StreamTag]; ok && tag == saved.StreamName {
		content.Table.Tags[lag.StreamTag] = owner.Name
	}

	name := saved.Table
	local, err := store.Copy("", name).Describe(ctx)
	switch {
	case err != nil:
		return "", err
	case local.GetCreatedMs() == content.Table.CreatedMs && local.GetMirror() == content.Table.Mirror:
		return "", store.DeleteSnapshot(ctx, saved)
	case owner.Name == saved.StreamName && hasContent(ctx, store, local, content): // another stream of the table has restored it
		return name, store.DeleteSnapshot(ctx, saved)
	case owner.Name != saved.StreamName || isInUse(m, local):
		name = fmt.Sprintf("%.230s.restored-%d", name, saved.SavedMs)
		if local, err = store.Copy("", name).Describe(ctx); err != nil {
			return "", err
		}
	}
	if !isInUse(m, local) { // otherwise an interrupted attempt has restored it
		if local != nil {
			if err := store.DeleteTable(ctx, local); err != nil {
				return "", err
			}
		}
		if err := store.RestoreTable(ctx, name, content); err != nil {
			return "", fmt.Errorf("table %s: %w", name, err)
		}
	}
	k.Logger.Info("restored a lease table", "table", saved.Table, "as", name, "stream", owner.Name)
	return name, store.DeleteSnapshot(ctx, saved)
}

// hasContent reports whether a table of clients is known to have exactly the items of a snapshot. t may be nil.
func hasContent(ctx context.Context, store mirrorstate.Store, t *pb.Table, want *pb.TableSnapshot) bool {
	if t.GetItems() == 0 || t.GetMirror() != "" {
		return false
	}
	got, err := store.ReadTable(ctx, t)
	return err == nil && slices.EqualFunc(got.Items, want.Items, func(x, y *pb.Item) bool { return proto.Equal(x, y) })
}

// isInUse reports whether a table has items of clients, or a mirror copies it. t may be nil.
func isInUse(m *metadata.View, t *pb.Table) bool {
	if t.GetMirror() != "" {
		return m.CopierOf(t.Mirror, t.Name) != nil
	}
	return t.GetItems() > 0 || t.GetProtected()
}
