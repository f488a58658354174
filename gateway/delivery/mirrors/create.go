package mirrors

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/foreign"
	"shardstream/internal/lazy"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	minPollMs, defaultPollMs, maxPollMs = 200, 1000, 60_000
	// examineTimeout ends the calls to the source in time for a command, which waits for 30 s.
	examineTimeout = 20 * time.Second

	createTable kinesis.Op = "dynamodb:CreateTable"
)

var tableName = lazy.Regexp(`^[a-zA-Z0-9_.-]{3,255}$`)

// newMirror checks a request's values, and returns the mirror that it describes.
func newMirror(in mirrorcheck.Request, name, account string, nowMs int64) (*pb.Mirror, *kinesis.Error) {
	switch {
	case in.Role == "":
		return nil, kinesis.InvalidArgument("A mirror needs a role of the gateway's --delivery-roles.")
	case in.FromMs < 0 || in.FromMs > nowMs || (in.FromMs != 0 && in.Latest):
		return nil, kinesis.InvalidArgument("A mirror starts at the trim horizon, at the latest record, or at a time in the past.")
	}
	pollMs := cmp.Or(in.PollMs, defaultPollMs)
	checked, failure := checkChange(mirrorcheck.Change{AddLeases: in.Leases, ShardRate: &in.ShardRate, PollMs: &pollMs})
	if failure != nil {
		return nil, failure
	}
	m := &pb.Mirror{
		Id: rand.Text(), RoleArn: credentials.RoleARN(in.Role, account), Source: cmp.Or(in.Source, name), FromMs: in.FromMs, PollMs: checked.GetPollMs(),
		Tables: checked.AddTables, ShardRate: in.ShardRate, CoversRole: in.CoversRole,
	}
	if in.Latest {
		m.FromMs = nowMs
	}
	return m, kinesis.Validate(&kinesis.CreateStreamInput{StreamName: &name})
}

// Create creates a mirror. It first makes each kind of call that the copy needs, so that a mistake fails here.
// The caller has checked the permission to create the stream.
func Create(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Request) (*mirrorcheck.Updated, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	subject := operation.Subject{Name: name, Account: m.Cluster.AccountId}
	mirror, failure := newMirror(in, name, subject.Account, c.Clock.NowMs())
	if failure != nil {
		return nil, failure
	}
	c.AuditResources("stream", []string{name + "/mirror/" + mirror.Source})
	if failure := checkRequest(c, m, name, mirror, in); failure != nil {
		return nil, failure
	}
	from, err := roles.Source(mirror.RoleArn, mirror.Source)
	if err != nil {
		return nil, cannotMirror(c, http.StatusBadRequest, err)
	}
	replaced := m.StreamByName(name)
	var sourcePositions []*pb.StandbyPosition
	if replaced != nil {
		c.AuditResources("stream", []string{fmt.Sprint(name, "/replaced/", mirror.Source, "/discard=", in.Discard)})
		t := leaders.Target{Metadata: m, Stream: replaced, Account: subject.Account}
		discards, failure := checkReplacement(c, t, from, mirror, in)
		if failure != nil {
			return nil, failure
		}
		sourcePositions = carryPositions(c, t, from, discards, mirror)
	}

	discovered := &discovery{roles: roles, mirror: mirror, streamName: name}
	found, err := examine(c.Client, from, mirror, discovered, in.CoversRole || replaced != nil)
	c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	command, tables := found.command, found.tables
	if why := metadata.RetentionObstacle(m.Brokers, int64(command.RetentionHours)); why != "" {
		return nil, kinesis.InvalidArgument("The mirror can't take its source's retention period, because " + why + ".")
	}
	if failure := c.Quotas.CheckRetention(c.Op, name, int32(command.RetentionHours)); failure != nil {
		return nil, failure
	}
	command.Name = name
	var replace replacing
	if replaced != nil {
		replace = replacing{tables: true, stream: replaced.Stream, protected: in.KeepProtection}
		command.NewMirror.KeepsProtection = replaced.Protected // checkReplacement has allowed it
		command.NewMirror.Replaces, command.NewMirror.FencedMs = replaced.Id, replaced.FencedMs
		command.NewMirror.Positions = append(consumerPositions(c, m, replaced), sourcePositions...)
	}
	protection, failure := prepareProtection(c, m, from, found, replaced, in)
	if failure != nil {
		return nil, failure
	}
	if err := protection.addTo(c, command); err != nil {
		return nil, c.Fail(err, subject)
	}
	if failure := commit(c, command, tables, discovered, replace, subject); failure != nil {
		return nil, failure
	}
	protection.apply(c, name)
	status, failure := Status(c, name)
	if failure != nil {
		return nil, failure
	}
	return &mirrorcheck.Updated{Mirror: status, Warnings: discovered.warnings}, nil
}

// checkRequest refuses a mirror that the caller may not create, that the cluster does not know yet, or whose name is taken.
func checkRequest(c *operation.Call, m *metadata.View, name string, mirror *pb.Mirror, in mirrorcheck.Request) *kinesis.Error {
	if in.KMSKey != "" {
		if denied := c.Require(kinesis.StartStreamEncryption, name); denied != nil {
			return denied
		}
	}
	if denied := mayUse(c, mirror, m.Cluster.AccountId, createTable, mirror.Tables...); denied != nil {
		return denied
	}
	switch {
	case (in.CoversRole || in.Replace) && !c.IsUnrestricted():
		return onlyUnrestricted
	case m.StreamByName(name) != nil && !in.Replace:
		return conflict(kinesis.CodeResourceInUse, "Stream %s exists. Choose another name, and name the source. "+
			"If your clients now use the source, fence the stream and add --replace.", name)
	}
	return nil
}

var onlyUnrestricted = &kinesis.Error{
	Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied, Message: "Only a key with full access may mirror all streams of a role, or replace a stream.",
}

// mayUse checks the caller's rights to a mirror's role, and to an action on tables.
func mayUse(c *operation.Call, mirror *pb.Mirror, account string, op kinesis.Op, tables ...string) *kinesis.Error {
	for _, t := range tables {
		if !c.MayOnApplication(op, t) {
			_, user, _ := c.Caller(account)
			return kinesis.AccessDenied(user, op, stream.ARN("dynamodb", c.Region(), account, "table/"+t))
		}
	}
	return c.PassRole(mirror.RoleArn, account)
}

// cannotMirror quotes the source only to an unrestricted key, because its text can name the role's account and user (I31).
func cannotMirror(c *operation.Call, status int, err error) *kinesis.Error {
	c.Log.Info("refused a mirror", "error", foreign.ForOperator(source.Detail(err)))
	text := err.Error()
	if c.IsUnrestricted() {
		text = foreign.Reveal(source.Detail(err))
	}
	return &kinesis.Error{Status: status, Code: "CannotMirror", Message: "Nothing was created: " + text + "."}
}

// examined is what a new mirror needs to know about its source.
type examined struct {
	command     *pb.CreateStream // without a name
	tables      []*pb.Table
	described   source.Summary
	isEncrypted bool // the source encrypts new records, or has encrypted its oldest one
}

// examine makes each kind of call that a mirror needs. With allTables, the mirror also gets the tables that the source reports.
func examine(ctx context.Context, from *source.Stream, mirror *pb.Mirror, discovered *discovery, allTables bool) (*examined, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	described, err := from.Describe(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := from.Shards(ctx)
	if err != nil {
		return nil, err
	}
	first := copier.FirstShards(listed, mirror.FromMs)
	iterator, err := from.Iterator(ctx, first[0].Number, source.Position{})
	var oldest source.Page
	if err == nil {
		oldest, err = from.Records(ctx, iterator, 1, nil)
	}
	if err != nil && !source.IsThrottle(err) {
		return nil, err
	}
	tables, err := examineTables(ctx, from, mirror.Tables, listed)
	if err == nil && allTables {
		err = discovered.run(ctx, from, listed)
	}
	if err != nil {
		return nil, err
	}
	s := described.Settings
	command := &pb.CreateStream{
		ShardCount: uint32(len(first)), Mode: s.Mode, AutoDistribution: s.AutoDistribution, MaxRecordKib: s.MaxRecordKib, RetentionHours: s.RetentionHours,
		NewMirror: &pb.NewMirror{Mirror: mirror, SourceCreatedMs: described.CreatedMs, Shards: first},
	}
	copiesEncrypted := mirror.FromMs == 0 && len(oldest.Records) > 0 && oldest.Records[0].Encrypted
	isEncrypted := described.KeyID != "" || copiesEncrypted
	return &examined{command, append(tables, discovered.tables...), described, isEncrypted}, nil
}

// commit creates the copies of the lease tables, and then the mirror, so that no mirror ever lacks one of its tables. If the
// cluster refuses the mirror, commit deletes the copies again.
func commit(c *operation.Call, command *pb.CreateStream, tables []*pb.Table, d *discovery, replace replacing, s operation.Subject) *kinesis.Error {
	undo, failure := createCopies(c, command.NewMirror.Mirror, s.Name, tables, d, replace)
	if failure != nil {
		return failure
	}
	r, failure := c.ProposeWithinQuota(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: command}}, s)
	if failure == nil && r.Error != pb.ErrorKind_ERROR_KIND_NONE {
		failure = cannotMirror(c, http.StatusConflict, errors.New(r.Detail))
	}
	if failure != nil {
		if failure.Status < http.StatusInternalServerError { // otherwise the mirror may exist
			undo()
		}
		return failure
	}
	c.AwaitTransition(r.StreamId)
	return nil
}
