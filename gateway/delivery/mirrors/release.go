package mirrors

import (
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
	pb "shardstream/proto/shardstream/v1"
)

// A mirror's copy of a lease table is locked against clients. A release ends that copy, so that one application can move to
// this site while the mirror keeps copying records. The gateway keeps no state, so a caller repeats its call until it is
// done.

// Release stops the copy of a table, and lets clients write to it. Unless it is forced, it waits for a scan that began
// after the first call, and until the scans show whether the application still runs at the source.
func Release(c *operation.Call, name string, in mirrorcheck.Wait) (*mirrorcheck.Step, *kinesis.Error) {
	t, failure := locateMirror(c, name)
	if failure != nil {
		return nil, failure
	}
	mirror, step := t.Stream.Mirror, newStep(c, in)
	if failure := mayUse(c, mirror, t.Account, permission.WriteLeases, in.Table); failure != nil {
		return nil, failure
	}
	if failure := checkOtherOwner(c, t, in.Table, "release %s %s"); failure != nil {
		return nil, failure
	}
	switch {
	case slices.Contains(mirror.Tables, in.Table):
		if failure := stopCopy(c, t, in, step); failure != nil || step.WaitsFor != "" {
			return step, failure
		}
	case !slices.Contains(mirror.Released, in.Table):
		return nil, kinesis.InvalidArgument(fmt.Sprintf("The mirror %s copies no table %q. Its tables are %q.", name, in.Table, mirror.Tables))
	}
	c.AuditResources("stream", []string{name + "/released/" + in.Table})
	if failure := unlock(c, t, in.Table); failure != nil {
		return nil, failure
	}
	switch table, err := tableStore(c).Copy(mirror.Id, in.Table).Describe(c.Context()); {
	case err != nil:
		return nil, c.Fail(err, subjectOf(t))
	case table == nil:
		return nil, conflict("TableIsGone", "The mirror no longer copies the table %s, but a client has deleted it. Its application has no checkpoints here.", in.Table)
	}
	step.Done = true
	return step, nil
}

// stopCopy commits the release of a table, or sets what the step waits for.
func stopCopy(c *operation.Call, t leaders.Target, in mirrorcheck.Wait, step *mirrorcheck.Step) (failure *kinesis.Error) {
	shown, _ := describe(c, t.Stream)
	m := shown[0]
	table := m.Tables[slices.IndexFunc(m.Tables, func(t mirrorcheck.MirrorTable) bool { return t.Name == in.Table })]
	if !in.Force {
		step.WaitsFor, failure = awaitTables(c, m, step.SinceMs, in.Table)
		if failure == nil && step.WaitsFor == "" {
			step.WaitsFor, failure = awaitAnotherScan(c, m, table, step.SinceMs)
		}
		if failure != nil || step.WaitsFor != "" {
			return failure
		}
	}
	losses := m.ReleaseLosses(table)
	if in.Force && (table.Error != "" || m.IsStalled()) { // the source is lost, so the copy is as good as it gets
		in.AcceptLoss = append(in.AcceptLoss, mirrorcheck.LossDuplicates, loss.Unchecked)
	}
	if failure := refuseLosses(m, losses, in); failure != nil {
		return failure
	}
	c.WaitAgain(c.Client) // a lease store that is down must not use up the time
	follow := &pb.FollowSource{StreamId: t.Stream.Id, Release: in.Table}
	if _, failure := propose(c, &pb.Command{Op: &pb.Command_FollowSource{FollowSource: follow}}, subjectOf(t)); failure != nil {
		return failure
	}
	for _, l := range losses {
		step.Warnings = append(step.Warnings, l.Cause)
	}
	return nil
}

// awaitAnotherScan returns what a caller must wait for until it is known whether a worker writes to a table, or "".
func awaitAnotherScan(c *operation.Call, m *mirrorcheck.Mirror, t mirrorcheck.MirrorTable, sinceMs int64) (waitsFor string, _ *kinesis.Error) {
	if !needsAnotherScan(t, sinceMs) {
		return "", nil
	}
	_, failure := awaitTables(c, m, t.ScannedMs+1, t.Name)
	return "a scan that shows whether a worker at the source still writes to the table " + t.Name, failure
}

// needsAnotherScan reports whether the scans so far leave open if a worker has written to a table since a time.
func needsAnotherScan(t mirrorcheck.MirrorTable, sinceMs int64) bool {
	if t.ComparedMs == 0 { // the first scan has nothing to compare with
		return true
	}
	return t.IsActive() && t.ComparedMs < sinceMs // the change may be the last checkpoint of a worker that has stopped
}

// checkOtherOwner refuses a table that only another mirror of the role copies, and names that mirror if the caller may see it.
// command is a format for that mirror and the table.
// The request is not passed on, because a mistyped name would then change another stream's application.
func checkOtherOwner(c *operation.Call, t leaders.Target, table, command string) *kinesis.Error {
	mirror := t.Stream.Mirror
	for v := range t.Metadata.Mirrors {
		if v.Mirror.RoleArn != mirror.RoleArn || !slices.Contains(v.Mirror.Tables, table) || slices.Contains(mirror.Tables, table) {
			continue
		}
		text := fmt.Sprintf("The mirror %s copies no table %q. That table belongs to ", t.Stream.Name, table)
		if !c.May(kinesis.DescribeStreamSummary, v.Name) {
			return kinesis.InvalidArgument(text + "another mirror of its role.")
		}
		return kinesis.InvalidArgument(text + "the mirror " + v.Name + ", for all its streams. Run: shardstream mirror " + fmt.Sprintf(command, v.Name, table))
	}
	return nil
}

func subjectOf(t leaders.Target) operation.Subject {
	return operation.Subject{Name: t.Stream.Name, Account: t.Account}
}

func unlock(c *operation.Call, t leaders.Target, table string) *kinesis.Error {
	if err := tableStore(c).Copy(t.Stream.Mirror.Id, table).Unlock(c.Context()); err != nil {
		return c.Fail(err, subjectOf(t))
	}
	return nil
}

// awaitTables returns what a caller must wait for until each of the tables was copied from a scan that began at sinceMs or
// later. It fails if waiting is unlikely to help: the mirror is broken, no gateway copies it, its status is unreadable or its
// copy has failed for patienceMs, or a table still fails after twice that time. A table gets longer because it is scanned only
// every copier.ScanEvery, so its error may be from before sinceMs.
func awaitTables(c *operation.Call, m *mirrorcheck.Mirror, sinceMs int64, tables ...string) (waitsFor string, _ *kinesis.Error) {
	refuse := func(problem string) (string, *kinesis.Error) {
		return "", conflict("MirrorFails", "Nothing was changed, because the mirror %s %s. If the source is lost, promote the mirror with --force.", m.Stream, problem)
	}
	if m.State == mirrorcheck.MirrorCopying && m.NowMs > c.Clock.NowMs()+copier.AheadMs {
		return "a new status, because the cluster time was turned back", nil
	}
	isOverdue := m.NowMs-sinceMs >= patienceMs
	for _, trouble := range m.Troubles {
		staysUnattended := trouble.Reason == lag.Unattended && (isOverdue || m.Problem == "")
		if trouble.Reason == lag.Broken || staysUnattended {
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
