package console

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/overview"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/values"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the routes that list consumers, show one consumer's shards, and rewind a consumer.

// The actions that a key needs on a stream to see its mappings, and to rewind them.
const seeMapping, rewindMapping = permission.GetMapping, permission.UpdateMapping

// measured returns a shared measurement. With the parameter fresh, it waits up to a second for a
// measurement that began after the call, so that a script sees the effect of its previous command.
func measured[M interface{ Began() time.Time }](c *operation.Call, r Request, get func(context.Context) (M, error)) (M, error) {
	for {
		m, err := get(c.Context())
		if err != nil || !r.Query.Has("fresh") || m.Began().After(c.Started) || time.Since(c.Started) > time.Second {
			return m, err
		}
		if err := wait.For(c.Context(), 20*time.Millisecond); err != nil {
			return m, err
		}
	}
}

func (s *Console) listConsumers(c *operation.Call, r Request) (any, *kinesis.Error) {
	all, err := measured(c, r, s.survey.Consumers)
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	list, only := []shownConsumer{}, r.Query.Get("stream")
	if only != "" && c.Metacache.Load().StreamByName(only) == nil && c.May(kinesis.ListShards, only) {
		return nil, refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Stream %s does not exist.", only)
	}
	for _, n := range all.List {
		if (only == "" || only == n.Stream) && maySeeConsumer(c, n) {
			list = append(list, showConsumer(c, revealTo(c, n)))
		}
	}
	problem := showProblem(c, all.Problem)
	lacksLag := func(n shownConsumer) bool { return n.Lag == nil }
	isIncomplete := problem != "" || slices.ContainsFunc(list, lacksLag)
	if isIncomplete && s.lacksQuorum(c.Context()) {
		problem = noQuorum
	}
	isUnmeasured := func(n shownConsumer) bool { return n.Has(lag.Unmeasured) }
	return map[string]any{
		"unmeasured": problem != "" || slices.ContainsFunc(list, isUnmeasured),
		"consumers":  list, "channels": visibleChannels(c, only, list),
		"problem": problem, "ageMs": time.Since(all.At).Milliseconds(),
	}, nil
}

func (s *Console) listConsumerShards(c *operation.Call, r Request) (any, *kinesis.Error) {
	name, stream := r.Query.Get("name"), r.Query.Get("stream")
	kind := lag.Kind(r.Query.Get("kind"))
	if name == "" || name[0] == '/' { // such a filter would scan all tables
		return nil, kinesis.InvalidArgument("Pass the name, stream and kind of a consumer.")
	}
	missing := refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "This consumer does not exist, or your key may not see it.")
	if !maySeeConsumer(c, &lag.Consumer{Name: name, Stream: stream, Kind: kind}) {
		return nil, missing
	}
	found, err := measured(c, r, func(ctx context.Context) (*overview.Consumers, error) {
		return s.survey.Details(ctx, name, stream, kind)
	})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	n := found.Find(name, stream, kind)
	if n == nil && stream == "" { // a checkpoint may have identified the application's stream since the caller saw it
		isSame := func(n *lag.Consumer) bool { return n.Name == name && n.Kind == kind && maySeeConsumer(c, n) }
		if i := slices.IndexFunc(found.List, isSame); i >= 0 {
			n = found.List[i]
		}
	}
	if n == nil && found.Problem != "" {
		return nil, refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable, "Cannot measure this consumer: %s.", showProblem(c, found.Problem))
	} else if n == nil {
		return nil, missing
	}
	n = revealTo(c, n)
	shards := n.Shards
	if r.Query.Get("order") == "lag" {
		shards = slices.Clone(shards)
		slices.SortFunc(shards, func(a, b lag.Shard) int {
			return cmp.Or(cmp.Compare(recordsBehind(b), recordsBehind(a)), cmp.Compare(a.Number, b.Number))
		})
	}
	return map[string]any{
		"consumer": showConsumer(c, n), "total": len(shards), "shards": pageOf(shards, r),
		"atMs": found.At.UnixMilli(), "ageMs": time.Since(found.At).Milliseconds(),
		"furthestBehind":   lag.FurthestBehind(n.Shards),
		"expiresInSeconds": n.SecondsToExpiry(c.Metacache.Load(), c.Clock.NowMs()),
	}, nil
}

type rewindRequest struct {
	Name     string `json:"name"`
	Stream   string `json:"stream"`
	To       string `json:"to"`
	AtMs     int64  `json:"atMs"`
	Sequence string `json:"sequence"`
	IdleMs   *int64 `json:"idleMs"`
	DryRun   bool   `json:"dryRun"`
	// Plan has the steps of the dry run that the user has confirmed.
	Plan []lag.Step `json:"plan"`
}

func (in rewindRequest) target() (to values.StreamPosition, _ *kinesis.Error) {
	switch {
	case in.Name == "" || in.Name[0] == '/': // such a filter would scan all tables
		return to, kinesis.InvalidArgument("Pass the name of an application or a mapping.")
	case *in.IdleMs < 0 || *in.IdleMs > math.MaxInt64/int64(time.Millisecond):
		return to, kinesis.InvalidArgument("idleMs is out of range.")
	case in.To == "trim-horizon":
		return values.StreamPosition{Oldest: true}, nil
	case in.To == "latest":
		return values.StreamPosition{Latest: true}, nil
	case in.To == "time" && in.AtMs > 0:
		return values.StreamPosition{At: time.UnixMilli(in.AtMs)}, nil
	case in.To == "sequence":
		position, err := values.SequencePosition(in.Sequence)
		if err != nil {
			return to, kinesis.InvalidArgument("Nothing was changed: " + err.Error() + ".")
		}
		return position, nil
	}
	return to, kinesis.InvalidArgument(`"to" must be "trim-horizon", "latest", "time" with "atMs", or "sequence" with "sequence".`)
}

// rewindConsumer moves the checkpoints of an application or a mapping. It plans the steps, and applies them unless it is a dry
// run.
//
// The name counts as that of an application's lease table, unless a mapping has it as its UUID. A rewind makes a mapping
// deliver records again, so the caller must also be allowed to read them. The request need not name an application's stream, so
// the permission for the streams is checked again on the planned steps.
func (s *Console) rewindConsumer(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in rewindRequest
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	in.IdleMs = cmp.Or(in.IdleMs, new(lag.DefaultIdle.Milliseconds()))
	to, failure := in.target()
	if failure != nil {
		return nil, failure
	}
	resource, _, _ := strings.Cut(in.Name, "/")
	kind := "table"
	c.AuditResources(kind, []string{resource})
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	denied := refuse(http.StatusForbidden, kinesis.CodeAccessDenied,
		"To rewind an application, your key needs dynamodb:Scan and dynamodb:UpdateItem on its table, and ListShards on its stream. "+
			"To rewind a mapping, it needs %s and %s on its stream.", seeMapping, rewindMapping)
	allowed := c.MayOnApplication(permission.WriteLeases, resource) && maySeeApplication(c, in.Name, in.Stream)
	source, mapping := m.Mapping(in.Name)
	if mapping != nil && (in.Stream == "" || in.Stream == source.Name) {
		kind = "event-source-mapping"
		ref := permission.MappingOf(source, mapping)
		allowed = c.Allows(seeMapping, ref, m) && c.Allows(rewindMapping, ref, m)
		if allowed && !mayReadThrough(c, source, mapping) {
			allowed, denied = false, refuse(http.StatusForbidden, kinesis.CodeAccessDenied,
				"To rewind a mapping, your key needs GetRecords on its stream, or SubscribeToShard if its source is a consumer.")
		}
		c.AuditResources(kind, []string{resource})
	}
	if !allowed {
		return nil, denied
	}
	if in.Stream != "" && m.StreamByName(in.Stream) == nil {
		return nil, refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Stream %s does not exist.", in.Stream)
	}
	if err := s.survey.BeginScan(c.Context()); err != nil {
		return nil, transport.Busy()
	}
	defer s.survey.EndScan()
	cluster := s.survey.LagCluster(m)
	steps, err := cluster.PlanRewind(c.Context(), lag.Filter{Name: in.Name, Stream: in.Stream}, to, time.Duration(*in.IdleMs)*time.Millisecond, in.Plan...)
	if err != nil {
		return nil, refuseRewind(c, err)
	}
	if kind == "table" && slices.ContainsFunc(steps, func(step lag.Step) bool { return !c.May(kinesis.ListShards, step.Stream) }) {
		return nil, denied
	}
	if in.DryRun {
		c.AuditResources(kind, []string{resource + "/plan"})
	} else if err := cluster.Rewind(c.Context(), steps); errors.As(err, new(lag.Refusal)) {
		return nil, refuseRewind(c, err)
	} else if err != nil {
		return nil, refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable,
			"The rewind may be incomplete, so retry it before you start a worker or resume the mapping: %s.", showProblem(c, err.Error()))
	}
	return map[string]any{"steps": append([]lag.Step{}, steps...)}, nil
}

func refuseRewind(c *operation.Call, err error) *kinesis.Error {
	switch refusal, ok := errors.AsType[lag.Refusal](err); {
	case !ok:
		return refuse(http.StatusConflict, "CannotRewind", "Nothing was changed: %s.", showProblem(c, err.Error()))
	case refusal.NotFound:
		return refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Nothing was changed: %v.", err)
	case refusal.InUse:
		return refuse(http.StatusConflict, kinesis.CodeResourceInUse, "Nothing was changed: %v.", err)
	}
	return refuse(http.StatusBadRequest, kinesis.CodeInvalidArgument, "Nothing was changed: %v.", err)
}

// recordsBehind treats an unknown lag as the largest.
func recordsBehind(s lag.Shard) uint64 {
	if s.Lag == nil {
		return math.MaxUint64
	}
	return s.Lag.Records
}

// mayReadThrough reports whether the caller may read what a mapping reads.
func mayReadThrough(c *operation.Call, v *metadata.Stream, mapping *pb.Mapping) bool {
	read, source := permission.MappingOf(v, mapping).Reading()
	return c.Allows(read, source, c.Metacache.Load())
}
