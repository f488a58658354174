package mirrors

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// checkChange returns the metadata's form of a valid request.
func checkChange(in mirrorcheck.Change) (*pb.MirrorUpdate, *kinesis.Error) {
	u := &pb.MirrorUpdate{
		ShardRate: in.ShardRate, CoversRole: in.CoversRole, Resume: in.Resume,
		AddTables:    slices.Compact(slices.Sorted(slices.Values(in.AddLeases))),
		RemoveTables: slices.Compact(slices.Sorted(slices.Values(in.RemoveLeases))),
	}
	if in.PollMs != nil {
		u.PollMs = new(uint32(*in.PollMs))
	}
	problem := ""
	switch {
	case in.PollMs != nil && (*in.PollMs < minPollMs || *in.PollMs > maxPollMs):
		problem = "The poll interval must be 200 ms to 1 minute."
	case u.GetShardRate() < -1:
		problem = "The rate must be bytes a second, 0 for the default, or -1 for no limit."
	case max(len(u.AddTables), len(u.RemoveTables)) > metadata.MaxMirrorTables:
		problem = fmt.Sprintf("A mirror copies at most %d lease tables.", metadata.MaxMirrorTables)
	case slices.ContainsFunc(slices.Concat(u.AddTables, u.RemoveTables), func(t string) bool { return !tableName().MatchString(t) }):
		problem = "The name of a lease table must have 3 to 255 letters, digits, _ . or -."
	case slices.ContainsFunc(u.AddTables, func(t string) bool { return slices.Contains(u.RemoveTables, t) }):
		problem = "One update can't both add and remove a lease table."
	}
	if problem != "" {
		return nil, kinesis.InvalidArgument(problem)
	}
	return u, nil
}

// Update changes a mirror's settings and tables. It is idempotent. The caller has checked the permission to create the stream.
func Update(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Change) (*mirrorcheck.Updated, *kinesis.Error) {
	u, failure := checkChange(in)
	if failure != nil {
		return nil, failure
	}
	t, failure := locateMirror(c, name)
	if failure != nil {
		return nil, failure
	}
	c.AuditResources("stream", auditedChanges(name, u, in.Replace))
	if failure := mayUse(c, t.Stream.Mirror, t.Account, createTable, slices.Concat(u.AddTables, u.RemoveTables)...); failure != nil {
		return nil, failure
	}
	warnings, failure := checkRemoved(c, t, u.RemoveTables)
	if failure != nil {
		return nil, failure
	}

	requested := u.AddTables
	undo, failure := addCopies(c, roles, t, u, in.Replace)
	if failure != nil {
		return nil, failure
	}
	if failure := commitUpdate(c, t, u); failure != nil {
		if failure.Status < http.StatusInternalServerError { // otherwise the update may have taken effect
			undo()
		}
		return nil, failure
	}
	if failure := settleTables(c, t, u); failure != nil {
		return nil, failure
	}

	status, failure := Status(c, name)
	if failure != nil {
		return nil, failure
	}
	for _, table := range requested {
		isCopiedHere := slices.ContainsFunc(status.Tables, func(t mirrorcheck.MirrorTable) bool { return t.Name == table && !t.Released })
		if !slices.Contains(u.AddTables, table) && !isCopiedHere {
			warnings = append(warnings, "another mirror of the role copies the table "+table+" already")
		}
	}
	return &mirrorcheck.Updated{Mirror: status, Warnings: warnings}, nil
}

func auditedChanges(name string, u *pb.MirrorUpdate, replace bool) (changes []string) {
	note := func(format string, args ...any) {
		changes = append(changes, name+"/updated/"+fmt.Sprintf(format, args...))
	}
	for _, table := range u.AddTables {
		note("add=%s,replace=%t", table, replace)
	}
	for _, table := range u.RemoveTables {
		note("remove=%s", table)
	}
	if u.ShardRate != nil {
		note("shardRate=%d", *u.ShardRate)
	}
	if u.PollMs != nil {
		note("pollMs=%d", *u.PollMs)
	}
	if u.CoversRole != nil {
		note("coversRole=%t", *u.CoversRole)
	}
	if u.Resume {
		note("resume")
	}
	return changes
}

// checkRemoved refuses a table that another mirror copies. An unknown table is only a warning, because the request may be a retry.
func checkRemoved(c *operation.Call, t leaders.Target, tables []string) (warnings []string, _ *kinesis.Error) {
	mirror := t.Stream.Mirror
	for _, table := range tables {
		if slices.Contains(mirror.Tables, table) || slices.Contains(mirror.Released, table) {
			continue
		}
		if failure := checkOtherOwner(c, t, table, "update %s --remove-leases %s"); failure != nil {
			return nil, failure
		}
		warnings = append(warnings, "the mirror has no table "+table+" to remove")
	}
	return warnings, nil
}

// addCopies creates the copies of the added tables. It removes from the update those that a mirror copies already.
func addCopies(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, u *pb.MirrorUpdate, replace bool) (undo func(), _ *kinesis.Error) {
	if len(u.AddTables) == 0 {
		return func() {}, nil
	}
	mirror := t.Stream.Mirror
	if failure := checkDiscarded(c, t, u.AddTables, replace); failure != nil {
		return nil, failure
	}
	from, err := roles.Source(mirror.RoleArn, mirror.Source)
	if err != nil {
		return nil, cannotMirror(c, http.StatusBadRequest, err)
	}
	ctx, cancel := context.WithTimeout(c.Client, examineTimeout)
	defer cancel()
	var tables []*pb.Table
	listed, err := from.Shards(ctx)
	if err == nil {
		tables, err = examineTables(ctx, from, u.AddTables, listed)
	}
	c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	added := &pb.Mirror{Id: mirror.Id, RoleArn: mirror.RoleArn, Tables: u.AddTables}
	undo, failure := createCopies(c, added, t.Stream.Name, tables, nil, replacing{tables: replace})
	u.AddTables = added.Tables
	return undo, failure
}

// checkDiscarded refuses to add a table that was released or belongs to clients, unless the caller wants to delete it, and may.
func checkDiscarded(c *operation.Call, t leaders.Target, tables []string, replace bool) *kinesis.Error {
	mirror := t.Stream.Mirror
	for _, table := range tables {
		local, err := tableStore(c).Copy(mirror.Id, table).Describe(c.Context())
		if err != nil {
			return c.Fail(err, subjectOf(t))
		}
		belongsToClients := local != nil && local.Mirror == ""
		if !belongsToClients && !slices.Contains(mirror.Released, table) {
			continue
		}
		if !replace {
			return conflict(kinesis.CodeResourceInUse, "Nothing was changed, because the table %s was released or exists in this cluster. "+
				"To discard its checkpoints here, stop its application here, and add --replace.", table)
		}
		if failure := mayUse(c, mirror, t.Account, deleteTable, table); failure != nil {
			return failure
		}
	}
	return nil
}

func commitUpdate(c *operation.Call, t leaders.Target, u *pb.MirrorUpdate) *kinesis.Error {
	follow := &pb.FollowSource{StreamId: t.Stream.Id, Update: u}
	r, failure := propose(c, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: follow}}, subjectOf(t))
	if stream.Kind(r.GetError()) == stream.Invalid {
		return kinesis.InvalidArgument("Nothing was changed, because " + r.Detail + ".")
	}
	return failure
}

// settleTables unlocks the removed tables. It also checks that the added tables still belong to the mirror, because until the
// update was committed, a client's write could have taken them over.
func settleTables(c *operation.Call, t leaders.Target, u *pb.MirrorUpdate) *kinesis.Error {
	for _, table := range u.RemoveTables {
		if failure := unlock(c, t, table); failure != nil {
			return failure
		}
	}
	for _, table := range u.AddTables {
		local, err := tableStore(c).Copy(t.Stream.Mirror.Id, table).Describe(c.Context())
		if err != nil {
			return c.Fail(err, subjectOf(t))
		}
		if local.GetMirror() != t.Stream.Mirror.Id {
			return conflict(kinesis.CodeResourceInUse, "The mirror can't copy the table %s, because a client has just written to it. "+
				"Stop its application in this cluster, and repeat the command with --replace.", table)
		}
	}
	return nil
}
