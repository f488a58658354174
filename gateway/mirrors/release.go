package mirrors

import (
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/leaders"
	"shardstream/gateway/leases"
	"shardstream/gateway/mirrors/copier"
	"shardstream/gateway/operation"
	"shardstream/internal/ownstore/mirrorstate"
	pb "shardstream/proto/shardstream/v1"
)

// Release stops the copy of a table, and lets clients write to it. Unless it is forced, it waits for a scan that began after the first call.
func Release(c *operation.Call, name string, in Wait) (*Step, *kinesis.Error) {
	t, failure := locate(c, name)
	if failure != nil {
		return nil, failure
	}
	mirror, step := t.Stream.Mirror, in.step(c)
	if mirror == nil {
		return nil, notAMirror(name)
	}
	if failure := mayUse(c, mirror, t.Account, permission.WriteLeases, in.Table); failure != nil {
		return nil, failure
	}
	if !slices.Contains(mirror.Released, in.Table) {
		if !slices.Contains(mirror.Tables, in.Table) {
			return nil, kinesis.InvalidArgument(fmt.Sprintf("The mirror %s copies no table %q. Its tables are %q.", name, in.Table, mirror.Tables))
		}
		if !in.Force {
			shown, _ := describe(c, t.Stream)
			if step.WaitsFor, failure = awaitTables(c, shown[0], step.SinceMs, in.Table); failure != nil || step.WaitsFor != "" {
				return step, failure
			}
		}
		follow := &pb.FollowSource{StreamId: t.Stream.Id, Release: in.Table}
		if _, failure := propose(c, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: follow}}, subjectOf(t)); failure != nil {
			return nil, failure
		}
	}
	c.AuditResources("stream", []string{name + "/released/" + in.Table})
	if failure := unlock(c, t, in.Table); failure != nil {
		return nil, failure
	}
	switch table, err := mirrorstate.Store(leases.OwnStore(c.Service)).Copy(mirror.Id, in.Table).Describe(c.Context()); {
	case err != nil:
		return nil, c.Fail(err, subjectOf(t))
	case table == nil:
		return nil, conflict("TableIsGone", "The mirror no longer copies the table %s, but a client has deleted it. Its application has no checkpoints here.", in.Table)
	}
	step.Done = true
	return step, nil
}

func subjectOf(t leaders.Target) operation.Subject {
	return operation.Subject{Name: t.Stream.Name, Account: t.Account}
}

func unlock(c *operation.Call, t leaders.Target, table string) *kinesis.Error {
	if err := mirrorstate.Store(leases.OwnStore(c.Service)).Copy(t.Stream.Mirror.Id, table).Unlock(c.Context()); err != nil {
		return c.Fail(err, subjectOf(t))
	}
	return nil
}

// awaitTables returns what a caller must wait for until tables show a scan since a time. It fails if that can't come.
func awaitTables(c *operation.Call, m *lag.Mirror, sinceMs int64, tables ...string) (waitsFor string, _ *kinesis.Error) {
	refuse := func(problem string) (string, *kinesis.Error) {
		return "", conflict("MirrorFails", "Nothing was changed, because the mirror %s %s. If the source is lost, promote the mirror with --force.", m.Stream, problem)
	}
	if m.State == lag.MirrorCopying && m.NowMs > c.Clock.NowMs()+copier.AheadMs {
		return "a new status, because the cluster's time was turned back", nil
	}
	isOverdue := m.NowMs-sinceMs >= patienceMs
	for _, trouble := range m.Troubles {
		if trouble.Reason == lag.Broken || trouble.Reason == lag.Unattended && (isOverdue || m.Problem == "") {
			return refuse(trouble.What)
		}
	}
	if m.Error != "" && m.NowMs-m.ErrorSinceMs >= patienceMs {
		return refuse("fails: " + m.Error)
	}
	for _, t := range m.Tables {
		switch {
		case !slices.Contains(tables, t.Name) || t.ScannedMs >= sinceMs:
		case t.Error != "" && m.NowMs-sinceMs >= 2*patienceMs: // the error may be older than the last scan
			return "", conflict("MirrorFails", "Nothing was changed, because the mirror can't copy the table %s: %s. "+
				"To keep the table as it is, run: shardstream mirror release %[3]s %[1]s --force", t.Name, t.Error, m.Stream)
		case t.Error != "":
			return "the table " + t.Name + ", which fails: " + t.Error, nil
		default:
			return fmt.Sprintf("a last copy of the table %s; the mirror is %.0f s behind", t.Name, m.LagSeconds), nil
		}
	}
	return "", nil
}
