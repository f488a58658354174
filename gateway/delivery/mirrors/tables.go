package mirrors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A mirror can copy the lease tables of its source's applications. This file creates the local copies, which clients can't
// write to, and replaces existing tables. A table is discovered if the source has reported it, and the request has not named it.

const (
	deleteTable kinesis.Op = "dynamodb:DeleteTable"

	// claimPause is the time between two looks at a table that a concurrent request has created.
	claimPause = 200 * time.Millisecond
)

// examineTables returns the definitions of a source's tables. It scans each table, so that a mistake fails here.
func examineTables(ctx context.Context, from *source.Stream, names []string, listed []source.Shard) ([]*pb.Table, error) {
	var tables []*pb.Table
	for _, name := range names {
		t, err := from.Table(ctx, name)
		if err != nil {
			return nil, err
		}
		if err := checkItems(ctx, from, t, listed); err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	return tables, nil
}

func checkItems(ctx context.Context, from *source.Stream, t *pb.Table, listed []source.Shard) error {
	items, err := from.Items(ctx, t.Name)
	if err == nil {
		_, err = lag.PrepareLeases(t, items, from.Name, func(shard uint32) int64 { return source.Find(listed, shard).GetCreatedS() })
	}
	if err != nil {
		return fmt.Errorf("table %s: %w", t.Name, err)
	}
	return nil
}

// replacing says what a request replaces.
type replacing struct {
	tables    bool
	protected bool       // also protected tables
	stream    *pb.Stream // if not nil, the cluster keeps the replaced tables as long as this stream
}

// createCopies creates the locked tables of a mirror, before the command that names them. It removes from mirror.Tables
// those that a mirror of the same role copies already, and the discovered ones that it skips. With replace.tables, it
// replaces tables of clients, if the caller may delete them, and keeps their tags.
//
// The caller runs undo if its command is certain to have failed. That deletes the copies, and restores the replaced tables.
// After a failure, createCopies has done so itself. It can wait for other requests, so it renews the call's deadline.
func createCopies(
	c *operation.Call, mirror *pb.Mirror, streamName string, tables []*pb.Table, d *discovery, replace replacing,
) (undo func(), _ *kinesis.Error) {
	var claims []*claim
	undo = func() {
		c.WaitAgain(context.WithoutCancel(c.Client))
		for _, cl := range claims {
			cl.undo()
		}
	}
	// All requests take the tables in the same order, so no two wait for each other.
	for _, t := range slices.SortedFunc(slices.Values(tables), func(a, b *pb.Table) int { return cmp.Compare(a.Name, b.Name) }) {
		cl := &claim{c: c, store: tableStore(c), mirror: mirror, streamName: streamName, table: t, replace: replace, discovered: d}
		claims = append(claims, cl)
		failure := cl.run()
		isSkipped := failure != nil && failure.Code == kinesis.CodeResourceInUse && (d.isOptional(t) || cl.hasLocalStream)
		if isSkipped {
			d.skip(t, failure.Message)
		} else if failure != nil {
			undo()
			return func() {}, failure
		}
		if cl.isShared || isSkipped {
			mirror.Tables = slices.DeleteFunc(slices.Clone(mirror.Tables), func(name string) bool { return name == t.Name })
		}
	}
	return undo, nil
}

func tableStore(c *operation.Call) mirrorstate.Store {
	return mirrorstate.Store(leases.OwnStore(c.Service))
}

// claim is a request's attempt to get a table copied. The lease store decides between concurrent requests:
// the one that creates the table copies it.
type claim struct {
	c          *operation.Call
	store      mirrorstate.Store
	mirror     *pb.Mirror
	streamName string
	table      *pb.Table
	replace    replacing
	discovered *discovery // nil in an update

	hasLocalStream bool // the old table has checkpoints that the source can't have

	isProtected bool                  // the replaced table had deletion protection
	isShared    bool                  // a mirror copies the table already
	replaced    *pb.TableSnapshot     // nil unless the claim has replaced a table
	saved       *mirrorstate.Snapshot // nil unless the claim has saved a snapshot
}

// run repeats try until the table is the mirror's copy or another mirror's, or until it is refused.
func (cl *claim) run() *kinesis.Error {
	c := cl.c
	giveUp := time.Now().Add(2 * c.Config.RequestTimeout)
	for {
		c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
		done, err := cl.try(c.Context())
		if refusal, ok := err.(*kinesis.Error); ok { //nolint:errorlint // the lease store's failures are wrapped, and are no refusals
			return refusal
		}
		switch {
		case err != nil:
		case done:
			return nil
		case time.Now().After(giveUp):
			err = errors.New("other requests keep changing it")
		default:
			err = wait.For(c.Context(), claimPause)
		}
		if err != nil {
			return cannotMirror(c, http.StatusServiceUnavailable, fmt.Errorf("table %s: %w", cl.table.Name, err))
		}
	}
}

// try makes one attempt to get the table copied. done is false if a concurrent request is in the way. The local table of that
// name decides what happens:
//   - If there is none, try creates the copy.
//   - If it belongs to clients, try replaces it, provided that the request allows that.
//   - If another mirror copies it, the two mirrors share that copy.
//   - If it names a mirror that does not copy it, it is a leftover, which try replaces. But a new, empty one may belong to a
//     request that has yet to commit its mirror, so try waits until that request would have timed out.
func (cl *claim) try(ctx context.Context) (done bool, _ error) {
	if err := cl.recoverProtection(ctx); err != nil {
		return false, err
	}
	name := cl.table.Name
	old, err := cl.store.Copy(cl.mirror.Id, name).Describe(ctx)
	switch {
	case err != nil:
		return false, err
	case old == nil:
		return cl.create(ctx)
	case old.Mirror == "":
		return cl.replaceClients(ctx, old)
	}
	m, err := cl.c.Metacache.Linearizable(ctx)
	if err != nil {
		return false, err
	}
	if owner := m.CopierOf(old.Mirror, name); owner != nil {
		return true, cl.share(ctx, owner)
	}
	// An empty table may belong to a request that has yet to commit its command. Any other was left by its mirror.
	ageMs := cl.c.Clock.NowMs() - old.CreatedMs
	isNew := max(ageMs, -ageMs) < cl.c.Config.RequestTimeout.Milliseconds()
	if old.Items == 0 && isNew {
		return false, nil
	}
	if old.Items > 0 {
		if err := cl.checkProtection(old); err != nil {
			return false, err
		}
	}
	if cl.replace.tables { // an interrupted replacement has moved the tags here
		cl.table.Tags = old.Tags
	}
	if cl.replace.stream != nil && old.Items > 0 {
		if err := cl.preserve(ctx, old); err != nil {
			return false, err
		}
	}
	return cl.recreate(ctx, old)
}

// recoverProtection finds out whether an interrupted replacement of the same stream has deleted a protected table.
func (cl *claim) recoverProtection(ctx context.Context) error {
	if !cl.replace.protected {
		return nil
	}
	snapshots, err := cl.store.Snapshots(ctx)
	for _, saved := range snapshots {
		if saved.StreamID != cl.replace.stream.Id || saved.Table != cl.table.Name {
			continue
		}
		content, err := cl.store.LoadSnapshot(ctx, saved)
		if err != nil && !errors.Is(err, mirrorstate.ErrIncomplete) {
			return err
		}
		cl.isProtected = cl.isProtected || content.GetTable().GetProtected()
	}
	return err
}

// preserve reads a table for undo. For a replaced stream, it also saves the table in the lease store (M10).
func (cl *claim) preserve(ctx context.Context, old *pb.Table) error {
	content, err := cl.store.ReadTable(ctx, old)
	if err != nil {
		return err
	}
	content.Table = proto.CloneOf(old)
	content.Table.Protected = old.Protected || cl.isProtected
	now, err := cl.store.Copy("", old.Name).Describe(ctx)
	if err != nil {
		return err
	}
	// If a concurrent request has replaced the table meanwhile, the content may be partial, and that request has all of it.
	wasReplaced := now == nil || (now.Mirror != "" && now.Mirror != old.Mirror)
	if wasReplaced {
		return nil
	}
	if cl.replace.stream != nil {
		saved, err := cl.store.SaveSnapshot(ctx, cl.replace.stream, content)
		if err != nil {
			return fmt.Errorf("cannot save its checkpoints: %w", err)
		}
		cl.saved = &saved
	}
	cl.replaced = content
	return nil
}

// recreate deletes a table unless its owner has changed, and creates the mirror's copy.
func (cl *claim) recreate(ctx context.Context, old *pb.Table) (done bool, _ error) {
	cl.isProtected = cl.isProtected || old.Protected
	if err := cl.store.DeleteTable(ctx, old); err != nil {
		return false, err
	}
	return cl.create(ctx)
}

// create creates the mirror's copy. It is not done if another request has created the table first.
func (cl *claim) create(ctx context.Context) (done bool, _ error) {
	tags := make(map[string]string)
	if len(cl.table.Tags) < leasestore.DefaultLimits.Tags {
		tags[lag.StreamTag] = cl.streamName
	}
	maps.Copy(tags, cl.table.Tags)
	err := cl.store.Copy(cl.mirror.Id, cl.table.Name).Create(ctx, &pb.Table{
		Key: cl.table.Key, Indexes: cl.table.Indexes, Settings: cl.table.Settings, Tags: tags, Protected: cl.isProtected,
	})
	if errors.Is(err, mirrorstate.ErrNotCopy) {
		return false, nil
	}
	return err == nil, err
}

// replaceClients replaces a table that belongs to clients, if the request allows that.
func (cl *claim) replaceClients(ctx context.Context, old *pb.Table) (done bool, _ error) {
	if !cl.replace.tables {
		return false, conflict(kinesis.CodeResourceInUse, "The table %s exists in this cluster. A mirror creates its tables, so leave that one out, or delete it.", old.Name)
	}
	if failure := mayUse(cl.c, cl.mirror, cl.c.Metacache.Load().Cluster.AccountId, deleteTable, old.Name); failure != nil {
		return false, failure
	}
	if err := cl.checkProtection(old); err != nil {
		return false, err
	}
	if err := cl.checkNotInUse(ctx, old); err != nil {
		return false, err
	}
	if err := cl.preserve(ctx, old); err != nil {
		return false, err
	}
	cl.table.Tags = old.Tags
	return cl.recreate(ctx, old)
}

// checkProtection refuses to delete a protected table, unless the request keeps its protection and its checkpoints.
func (cl *claim) checkProtection(old *pb.Table) error {
	if old.Protected && !cl.replace.protected {
		return conflict(kinesis.CodeResourceInUse, "The table %s is protected against deletion, so a mirror can't replace it. Disable its deletion protection first.", old.Name)
	}
	return nil
}

// checkNotInUse refuses to discard the checkpoints of a stream that takes puts. Its application only shares the table's name.
// A discovered table also stays for a stream that the source does not have, because `fence --all` fences those too.
func (cl *claim) checkNotInUse(ctx context.Context, old *pb.Table) error {
	streams, err := lagCluster(cl.c, cl.c.Metacache.Load()).StreamsOf(ctx, cl.table.Name)
	for _, v := range streams {
		if v.Mirror == nil && v.FencedMs == 0 {
			return conflict(kinesis.CodeResourceInUse, "The table %s has the checkpoints of a stream that takes puts in this cluster, so a mirror can't replace it. "+
				"Fence that stream, or delete the table.", cl.table.Name)
		}
	}
	d := cl.discovered
	if err != nil && d.isOptional(cl.table) {
		return conflict(kinesis.CodeResourceInUse, "Cannot determine the streams of this cluster's table %s: %v.", cl.table.Name, err)
	}
	if d.isOptional(cl.table) && len(streams) == 0 && old.Items > 0 && old.Tags[lag.StreamTag] != cl.streamName {
		return conflict(kinesis.CodeResourceInUse, "This cluster's table has items that belong to no known stream. "+
			"To replace them, run 'shardstream mirror update %s --add-leases %s --replace'.", cl.streamName, cl.table.Name)
	}
	for _, v := range streams {
		needsSource := d.isOptional(cl.table) || (d.has(cl.table) && v.FencedWithAll)
		if needsSource && !d.isAtSource(ctx, v) {
			cl.hasLocalStream = true
			return conflict(kinesis.CodeResourceInUse, "This cluster's table also has the checkpoints of stream %s, which was not found at the source. "+
				"Move them to another table, and run 'shardstream mirror update %s --add-leases %s --replace'.", v.Name, cl.streamName, cl.table.Name)
		}
	}
	return err
}

// share accepts the copy of another mirror. Only a mirror of the same role is known to read the same table.
func (cl *claim) share(ctx context.Context, owner *metadata.Stream) error {
	if owner.Mirror.RoleArn != cl.mirror.RoleArn {
		return conflict(kinesis.CodeResourceInUse, "The table %s exists in this cluster, and a mirror with another role copies it. Leave that table out.", cl.table.Name)
	}
	cl.isShared = true
	if err := cl.shareSnapshot(ctx); err != nil {
		return fmt.Errorf("cannot save its checkpoints: %w", err)
	}
	if cl.isProtected { // the owner may never have seen the old table
		if err := cl.store.Copy(owner.Mirror.Id, cl.table.Name).Protect(ctx); err != nil {
			return err
		}
	}
	if len(cl.table.Tags) == 0 {
		return nil
	}
	// The owner has created its table just after this request deleted the old one, so it may not have seen the tags.
	return cl.store.Copy(owner.Mirror.Id, cl.table.Name).Tag(ctx, cl.table.Tags)
}

// shareSnapshot gives a replaced stream its own snapshot of a table that was replaced with another stream, because
// either stream can be purged or undeleted alone (M10).
func (cl *claim) shareSnapshot(ctx context.Context) error {
	if cl.replace.stream == nil || cl.saved != nil {
		return nil
	}
	snapshots, err := cl.store.Snapshots(ctx)
	for _, other := range snapshots {
		if other.Table != cl.table.Name {
			continue
		}
		content, err := cl.store.LoadSnapshot(ctx, other)
		if errors.Is(err, mirrorstate.ErrIncomplete) {
			continue
		}
		if err != nil || other.StreamID == cl.replace.stream.Id {
			return err
		}
		saved, err := cl.store.SaveSnapshot(ctx, cl.replace.stream, content)
		cl.saved = &saved
		return err
	}
	return err
}

// undo deletes the copy that the claim has created, and restores the table that it has replaced.
func (cl *claim) undo() {
	ctx := cl.c.Context()
	if cl.isShared {
		if cl.saved != nil && cl.replaced == nil {
			_ = cl.store.DeleteSnapshot(ctx, *cl.saved) // the other stream keeps its snapshot
		}
		return
	}
	created := &pb.Table{Name: cl.table.Name, Mirror: cl.mirror.Id, Protected: cl.isProtected}
	_ = cl.store.DeleteTable(ctx, created) // otherwise the next mirror or client takes it
	if cl.replaced == nil {
		return
	}
	if err := cl.store.RestoreTable(ctx, cl.table.Name, cl.replaced); err != nil {
		cl.c.Log.Warn("cannot restore a table that a refused mirror has replaced", "table", cl.table.Name, "error", err)
		return
	}
	if cl.saved != nil {
		_ = cl.store.DeleteSnapshot(ctx, *cl.saved) // otherwise the raft leader does
	}
}
