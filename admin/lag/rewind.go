package lag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A rewind moves a stopped consumer's checkpoints to another position. PlanRewind computes the steps, which a user can
// confirm, and Rewind applies them. This file handles the leases of applications, and mapping_rewind.go handles mappings.

// Step is the change of one lease, or of a mapping's checkpoint.
type Step struct {
	Stream string `json:"stream"`
	Shard  uint32 `json:"shard"`
	// From and To are checkpoints. From is empty if there is none.
	From string `json:"from"`
	To   string `json:"to"`
	// Offset is the shard's first record after the new checkpoint. Only a rewind to latest sets it.
	Offset *uint64 `json:"offset,omitempty"`
	// Before and After count the records that are left to read. Before is nil if it is unknown.
	Before *uint64 `json:"before"`
	After  uint64  `json:"after"`
	// WindowSeconds is the length of a mapping's tumbling windows, to whose start the step is aligned. It is 0 for a mapping
	// without windows, and nil for a lease.
	WindowSeconds *int64 `json:"windowSeconds,omitempty"`

	write *pb.WriteItem // of a lease
	move  *move         // of a mapping
}

// A Refusal means that a rewind has changed nothing. It reveals only what the application's own table contains.
// Other errors can name nodes and other streams.
type Refusal struct {
	error
	NotFound bool // the application has no leases
	InUse    bool // a worker holds a lease, or the mapping runs
}

// PlanRewind returns the steps that make the application or mapping f.Name continue at a position. A sequence number
// moves only its shard. PlanRewind changes nothing. It fails if the mapping runs, or if a worker holds a lease; for idle, see DefaultIdle.
//
// The new checkpoints do not depend on the old ones, so a new plan completes an interrupted rewind.
//
// shown is an earlier plan of the same rewind that a user has confirmed. The new plan skips no record that shown has kept.
func (c Cluster) PlanRewind(ctx context.Context, f Filter, to values.StreamPosition, idle time.Duration, shown ...Step) ([]Step, error) {
	target := rewindTarget{to, make(map[streamShard]Step)}
	for _, step := range shown {
		target.shown[streamShard{step.Stream, step.Shard}] = step
	}
	steps, err := c.planRewind(ctx, f, target, idle)
	for _, step := range steps {
		// A step that is at its new checkpoint belongs to an interrupted rewind.
		if old, ok := target.shown[streamShard{step.Stream, step.Shard}]; ok && step.From != old.From && step.From != old.To {
			return nil, Refusal{InUse: true, error: fmt.Errorf("the checkpoint of shard %d has changed since the plan: make a new plan", step.Shard)}
		}
	}
	return steps, err
}

type streamShard struct {
	stream string
	number uint32
}

// rewindTarget is a position, and the steps of the plan that the user has confirmed, if any.
type rewindTarget struct {
	values.StreamPosition
	shown map[streamShard]Step
}

// offset returns the Step.Offset for a shard's new position.
func (t rewindTarget) offset(next uint64) *uint64 {
	if !t.Latest {
		return nil
	}
	return &next
}

// keepNewRecords keeps a rewind to latest from skipping the records that have arrived since the user confirmed the plan. latest
// is the leader's response for the shard's present end, and oldest is the offset of its oldest record.
//
// It moves latest.Start back to the offset in the confirmed plan. A shard that the plan lacks was created after the plan, so all
// its records are new, and it starts at oldest. Without a confirmed plan, nothing changes.
func (t rewindTarget) keepNewRecords(id streamShard, oldest uint64, latest *pb.ShardProgress) {
	step, planned := t.shown[id]
	next := oldest
	if step.Offset != nil {
		next = max(oldest, *step.Offset)
	} else if planned || len(t.shown) == 0 {
		return
	}
	if next < latest.Start {
		latest.Start, latest.StartNumber = next, ""
		if _, err := stream.ParseSequence(step.To); err == nil {
			latest.StartNumber = step.To
		}
	}
}

func (c Cluster) planRewind(ctx context.Context, f Filter, to rewindTarget, idle time.Duration) ([]Step, error) {
	if s, m := c.Meta.Mapping(f.Name); m != nil && f.matches(m.Id, s.Name) {
		return c.planMappingRewind(ctx, s, m, to)
	}
	apps, err := c.applications(ctx, f)
	if err != nil {
		return nil, err
	}
	if len(apps) == 0 || f.Name == "" {
		return nil, Refusal{NotFound: true, error: fmt.Errorf(
			"found no leases of application %q: see 'shardstream consumers list'; only applications and mappings can be rewound", f.Name)}
	}
	var shards []*pb.Shard
	for _, a := range apps {
		if err := c.checkRewind(ctx, a, idle); err != nil {
			return nil, fmt.Errorf("can't rewind %s: %w", a.name, err)
		}
		shards = append(shards, listed(a.stream)...)
	}
	if to.Sequence != "" {
		return c.planLeaseToRecord(ctx, apps, to.StreamPosition)
	}
	oldest, targets, err := c.findTargets(ctx, shards, to)
	if err != nil {
		return nil, err
	}
	var steps []Step
	for _, a := range apps {
		steps = append(steps, a.plan(to, oldest, targets)...)
	}
	return steps, nil
}

// findTargets returns two probes for each shard. Their answers start at the oldest record, and at the target.
func (c Cluster) findTargets(ctx context.Context, shards []*pb.Shard, to rewindTarget) (oldest, targets probes, err error) {
	fromMs := max(0, to.At.UnixMilli())
	if to.Latest {
		fromMs = math.MaxInt64
	}
	oldest, targets = make(probes), make(probes)
	for _, shard := range shards {
		oldest.of(shard)
		q := &targets.of(shard).query
		q.FromMs, q.StartNumber = fromMs, shard.Mirrored
	}
	for _, probes := range []probes{oldest, targets} {
		if err := c.askAll(ctx, probes); err != nil {
			return nil, nil, err
		}
		for _, p := range probes {
			if !to.Latest && p.nowMs != 0 && fromMs > p.nowMs {
				return nil, nil, Refusal{error: fmt.Errorf("%s is in the future: to skip all records, rewind to latest", to.At.UTC().Format(time.RFC3339))}
			}
		}
	}
	if to.Latest {
		for shard, p := range targets {
			to.keepNewRecords(streamShard{c.Meta.Stream(shard.StreamId).Name, shard.Number}, oldest[shard].answer.Start, p.answer)
		}
	}
	return oldest, targets, nil
}

// checkRewind returns why an application can't be rewound now, or nil.
func (c Cluster) checkRewind(ctx context.Context, a *application, idle time.Duration) error {
	if a.layout.kind != KCL && a.layout.kind != VMware {
		return Refusal{error: fmt.Errorf("its table has the kind %s, and rewind supports only %s and %s", a.layout.kind, KCL, VMware)}
	}
	if a.stream == nil {
		return errors.New(a.problem)
	}
	for _, l := range a.leases {
		// A vmware worker keeps writing checkpoints after its lease has expired.
		hasWrittenRecently := l.owner != "" && l.readMs < l.writtenMs+idle.Milliseconds()
		if l.held(idle) || hasWrittenRecently {
			return Refusal{InUse: true, error: fmt.Errorf("worker %.300q holds the lease of shard %d, renewed %d s ago: stop all workers, and wait until their leases expire (at least %v)",
				l.owner, l.shard, (l.readMs-l.writtenMs)/1000, idle)}
		}
		if !l.fits(a.stream) {
			return errors.New(foreignProblem(l.shard, a.stream.Name))
		}
	}
	if a.inferred { // the stream's records must confirm the inference
		n := &Consumer{Kind: a.layout.kind, Stream: a.stream.Name}
		n.locate(a)
		c.measureReaders(ctx, []*Consumer{n}, "")
		if n.Problem != "" {
			return errors.New(n.Problem)
		}
	}
	return nil
}

// plan returns the steps for an application's leases. It gives every listed shard a lease, because of how the KCL follows
// reshards:
//
//   - It reads a child at once if the parent has no lease.
//   - It does not pass a merge if only one parent has a lease.
//   - It deletes a finished parent's lease unless a child is still at TRIM_HORIZON.
//   - It waits only for a shard's own parents. So an intermediate shard of a reshard must stay unfinished as long as its parent,
//     although it has no records.
//
// A shard gets SHARD_END if the target is at its end and no ancestor is unfinished. So does the existing lease of an expired
// shard.
func (a *application) plan(to rewindTarget, oldest, targets probes) (steps []Step) {
	leases, rows := make(map[uint32]shardLease), byNumber(complete(a.stream, a.rows(), true))
	var forgotten []*pb.Shard // their leases end like those of other expired shards
	for _, l := range a.leases {
		leases[l.shard] = l
		if shard := a.stream.Shard(l.shard); shard.GetForgotten() {
			forgotten = append(forgotten, shard)
		}
	}
	waiting := stream.Waiting(listed(a.stream), func(shard *pb.Shard) bool { return !isEnd(shard, targets[shard].answer.Start) })
	for _, shard := range slices.Concat(forgotten, a.stream.Shards) {
		old, exists := leases[shard.Number]
		step := Step{Stream: a.stream.Name, Shard: shard.Number, From: old.checkpoint, To: shardEnd, Before: new(uint64)}
		if metadata.IsListed(shard) {
			start := oldest[shard].answer.Start // of the retained records
			next := targets[shard].answer.Start // the first record after the new checkpoint
			end := targets[shard].answer.HighWatermark
			switch waits := waiting[shard.Number]; {
			case waits && next == start && a.layout.kind == KCL:
				step.To = trimHorizon
			case waits || !isEnd(shard, next):
				// With a record's own number, the KCL would read most of that record again if it is aggregated.
				created := metadata.CreatedSecond(shard)
				step.To = stream.ContinuationSequence(shard.Number, created, stream.Offset(next), created).String()
				if shard.Mirrored {
					step.To = cmp.Or(targets[shard].answer.StartNumber, stream.StartSequence(shard.Number, created).String())
				}
			}
			step.Before = rows[shard.Number].unread(shard, start, end)
			step.After, step.Offset = metadata.RecordsIn(shard, next, end), to.offset(next)
		} else if !exists || shard.State != pb.ShardState_SHARD_STATE_EXPIRED {
			continue
		}
		step.write = a.write(shard, old, step.To)
		steps = append(steps, step)
	}
	return steps
}

// unread returns how many of the records from start to end follow the row's checkpoint, or nil if that is unknown.
func (row Shard) unread(shard *pb.Shard, start, end uint64) *uint64 {
	switch {
	case row.State == Unknown || row.byNumber:
		return nil
	case row.State == Started || row.State == Unread:
		return new(metadata.RecordsIn(shard, max(start, row.next), end))
	}
	return new(uint64)
}

// write returns the update that sets a checkpoint and frees the lease, if the lease still equals old.
func (a *application) write(shard *pb.Shard, old shardLease, checkpoint string) *pb.WriteItem {
	l := a.layout
	w := &pb.WriteItem{
		Kind: pb.WriteItem_KIND_UPDATE, Table: a.name, Condition: operator(pb.Expression_KIND_AND),
		Item: &pb.Item{Attributes: []*pb.Attribute{{Name: l.hashKey, Value: text(a.keyPrefix + stream.ShardName(shard.Number))}}},
	}
	expect := func(name string, v *pb.Value) {
		attribute := &pb.Expression{Kind: pb.Expression_KIND_PATH, Path: path(name)}
		term := operator(pb.Expression_KIND_EQ, attribute, constant(v))
		if len(v.Scalar) == 0 { // old does not distinguish an absent attribute from an empty one
			term = operator(pb.Expression_KIND_OR, operator(pb.Expression_KIND_EQ, attribute, constant(text(""))),
				operator(pb.Expression_KIND_NOT, operator(pb.Expression_KIND_EXISTS, attribute)))
		}
		w.Condition.Arguments = append(w.Condition.Arguments, term)
	}
	set := func(name string, v *pb.Value) {
		w.Updates = append(w.Updates, &pb.ItemUpdate{Action: pb.ItemUpdate_ACTION_SET, Path: path(name), Operand: constant(v)})
	}
	remove := func(names ...string) {
		for _, name := range names {
			w.Updates = append(w.Updates, &pb.ItemUpdate{Action: pb.ItemUpdate_ACTION_REMOVE, Path: path(name)})
		}
	}
	expect(l.owner, text(old.owner))
	expect(l.checkpoint, text(old.checkpoint))
	set(l.checkpoint, text(checkpoint))
	remove(l.owner)
	if l.kind == VMware {
		expect(l.expiry, text(old.expiry))
		remove("ClaimRequest")
		return w
	}
	// A worker that was only paused can't checkpoint after the counter has changed.
	expect(l.counter, number(old.counter))
	w.Updates = append(w.Updates, &pb.ItemUpdate{Action: pb.ItemUpdate_ACTION_ADD, Path: path(l.counter), Operand: constant(number("1"))})
	set("checkpointSubSequenceNumber", number("0"))
	set("ownerSwitchesSinceCheckpoint", number("0"))
	set("startingHashKey", text(metadata.HashRange(shard).Start.String()))
	set("endingHashKey", text(metadata.HashRange(shard).End.String()))
	remove("checkpointOwner", "pendingCheckpoint", "pendingCheckpointSubSequenceNumber", "pendingCheckpointState")
	if checkpoint != shardEnd {
		remove("childShardIds")
	}
	if len(shard.Parents) > 0 {
		parents := &pb.Value{Type: pb.Value_TYPE_SS}
		for _, p := range slices.Sorted(slices.Values(shard.Parents)) {
			parents.Members = append(parents.Members, []byte(stream.ShardName(p)))
		}
		set("parentShardId", parents)
	}
	if a.keyPrefix != "" {
		set("streamName", text(a.keyPrefix[:len(a.keyPrefix)-1]))
		set("shardId", text(stream.ShardName(shard.Number)))
	}
	return w
}

// stepsAtOnce is the store's limit for a transaction.
const stepsAtOnce = 100

// Rewind runs the steps of a plan. It stops if a lease or an assignment has changed since the plan.
func (c Cluster) Rewind(ctx context.Context, steps []Step) error {
	if len(steps) > 0 && steps[0].move != nil {
		return c.rewindMapping(ctx, steps)
	}
	done := 0
	for some := range slices.Chunk(steps, stepsAtOnce) {
		transaction := &pb.WriteItems{Transaction: true}
		for _, s := range some {
			transaction.Writes = append(transaction.Writes, s.write)
		}
		_, err := c.lease(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: transaction}})
		if done == 0 && errors.Is(err, errCopied) {
			return Refusal{error: err}
		}
		if err != nil {
			return fmt.Errorf("the rewind stopped after %d of %d leases: %w; retry the rewind before you start a worker", done, len(steps), err)
		}
		done += len(some)
	}
	return nil
}

func text(s string) *pb.Value   { return &pb.Value{Type: pb.Value_TYPE_S, Scalar: []byte(s)} }
func number(s string) *pb.Value { return &pb.Value{Type: pb.Value_TYPE_N, Scalar: []byte(s)} }
func path(name string) *pb.Path { return &pb.Path{Steps: []*pb.PathStep{{Name: name}}} }

func constant(v *pb.Value) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_VALUE, Value: v}
}

func operator(kind pb.Expression_Kind, arguments ...*pb.Expression) *pb.Expression {
	return &pb.Expression{Kind: kind, Arguments: arguments}
}
