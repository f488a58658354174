package mirrors

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kms"
	"shardstream/gateway/mirrors/copier"
	"shardstream/gateway/mirrors/source"
	"shardstream/gateway/operation"
	"shardstream/internal/foreign"
	"shardstream/internal/lazy"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	minPollMs, defaultPollMs, maxPollMs = 200, 1000, 60_000
	maxTables                           = 20
	// examineTimeout ends the calls to the source in time for a command, which waits for 30 s.
	examineTimeout = 20 * time.Second

	createTable kinesis.Op = "dynamodb:CreateTable"
)

var tableName = lazy.Regexp(`^[a-zA-Z0-9_.-]{3,255}$`)

// Request describes a new mirror.
type Request struct {
	Role   string   `json:"role"`   // a name or an ARN
	Source string   `json:"source"` // a name or an ARN; default: the mirror's name
	Latest bool     `json:"latest"`
	FromMs int64    `json:"fromMs"`
	PollMs int64    `json:"pollMs"`
	Leases []string `json:"leases"`
	KMSKey string   `json:"kmsKey"`
}

// settings checks the request's values.
func (in Request) settings(name, account string, nowMs int64) (*pb.Mirror, *kinesis.Error) {
	pollMs, tables := cmp.Or(in.PollMs, defaultPollMs), slices.Compact(slices.Sorted(slices.Values(in.Leases)))
	problem := ""
	switch {
	case in.Role == "":
		problem = "A mirror needs a role of the gateway's --delivery-roles."
	case pollMs < minPollMs || pollMs > maxPollMs:
		problem = "The poll interval must be 200 ms to 1 minute."
	case in.FromMs < 0 || in.FromMs > nowMs || in.FromMs != 0 && in.Latest:
		problem = "A mirror starts at the trim horizon, at the latest record, or at a time in the past."
	case len(tables) > maxTables:
		problem = fmt.Sprintf("A mirror copies at most %d lease tables.", maxTables)
	case slices.ContainsFunc(tables, func(t string) bool { return !tableName().MatchString(t) }):
		problem = "The name of a lease table must have 3 to 255 letters, digits, _ . or -."
	}
	if problem != "" {
		return nil, kinesis.InvalidArgument(problem)
	}
	m := &pb.Mirror{Id: rand.Text(), RoleArn: in.Role, Source: cmp.Or(in.Source, name), FromMs: in.FromMs, PollMs: uint32(pollMs), Tables: tables}
	if !strings.HasPrefix(in.Role, "arn:") {
		m.RoleArn = "arn:aws:iam::" + account + ":role/" + in.Role
	}
	if in.Latest {
		m.FromMs = nowMs
	}
	return m, kinesis.Validate(&kinesis.CreateStreamInput{StreamName: &name})
}

// Create creates a mirror. It first makes each kind of call that the copy needs, so that a mistake fails here.
// The caller has checked the right to create the stream.
func Create(c *operation.Call, roles *deliveryroles.Set, name string, in Request) (*lag.Mirror, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	subject := operation.Subject{Name: name, Account: m.Cluster.AccountId}
	mirror, failure := in.settings(name, subject.Account, c.Clock.NowMs())
	if failure != nil {
		return nil, failure
	}
	c.AuditResources("stream", []string{name + "/mirror/" + mirror.Source})
	if in.KMSKey != "" {
		failure = c.Require(kinesis.StartStreamEncryption, name)
	}
	if failure = cmp.Or(failure, mayUse(c, mirror, subject.Account, createTable, mirror.Tables...)); failure != nil {
		return nil, failure
	}
	if metadata.Lacking(m.Brokers, metadata.FeatureMirrors) != nil {
		return nil, kinesis.InvalidArgument("Mirrors are not available " + metadata.UntilUpdated + ".")
	}
	if m.StreamByName(name) != nil {
		return nil, conflict(kinesis.CodeResourceInUse, "Stream %s exists. A mirror is a new stream, so choose another name, and name the source.", name)
	}
	from, err := roles.Source(mirror.RoleArn, mirror.Source)
	if err != nil {
		return nil, cannotMirror(c, http.StatusBadRequest, err)
	}
	command, tables, err := examine(c.Client, from, mirror)
	c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
	if err != nil {
		return nil, cannotMirror(c, http.StatusFailedDependency, err)
	}
	if failure := c.Quotas.CheckRetention(c.Op, name, int32(command.RetentionHours)); failure != nil {
		return nil, failure
	}
	if command.Name = name; in.KMSKey != "" {
		wrapped, err := c.Keys.Generate(c.Context(), in.KMSKey, kms.Context{Cluster: metadata.OriginID(m.Cluster), Stream: name, First: !m.HasDataKeys()})
		if err != nil {
			return nil, c.Fail(err, subject)
		}
		command.NewMirror.Encryption = &pb.StartEncryption{KeyId: in.KMSKey, Wrapped: wrapped}
	}
	if failure := commit(c, command, tables, subject); failure != nil {
		return nil, failure
	}
	return Status(c, name)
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

// examine returns the command for a mirror of the source, without a name, and the definitions of its tables.
func examine(ctx context.Context, from *source.Stream, mirror *pb.Mirror) (*pb.CreateStream, []*pb.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	described, err := from.Describe(ctx)
	if err != nil {
		return nil, nil, err
	}
	listed, err := from.Shards(ctx)
	if err != nil {
		return nil, nil, err
	}
	first := copier.FirstShards(listed, mirror.FromMs)
	iterator, err := from.Iterator(ctx, first[0].Number, source.Position{})
	if err == nil {
		_, err = from.Records(ctx, iterator, 1, nil)
	}
	if err != nil && !source.IsThrottle(err) {
		return nil, nil, err
	}
	tables, err := examineTables(ctx, from, mirror.Tables, listed)
	if err != nil {
		return nil, nil, err
	}
	s := described.Settings
	return &pb.CreateStream{
		ShardCount: uint32(len(first)), Mode: s.Mode, AutoDistribution: s.AutoDistribution, MaxRecordKib: s.MaxRecordKib, RetentionHours: s.RetentionHours,
		NewMirror: &pb.NewMirror{Mirror: mirror, SourceCreatedMs: described.CreatedMs, Shards: first},
	}, tables, nil
}

// commit creates the tables first, so that no mirror lacks one. After a refusal, it deletes them again.
func commit(c *operation.Call, command *pb.CreateStream, tables []*pb.Table, s operation.Subject) *kinesis.Error {
	undo, failure := createCopies(c, command.NewMirror.Mirror, s.Name, tables, false)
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
