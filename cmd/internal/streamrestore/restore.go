// Package streamrestore restores one stream from a backup into a running cluster.
//
// A restore has three steps:
//   - The Raft command BeginRestore creates the stream as CREATING, which hides it from readers.
//   - The backup's records are appended to the new shards, as a mirror would append them. The new logs are the only checkpoint:
//     after a failure, the copy continues at their ends.
//   - The Raft command EndRestore opens the stream, and adds its consumers.
//
// The new logs begin at offset 0 and have no holes, so a record's new offset can differ from its offset in the backup. The
// record keeps its sequence number and arrival time, because its batch stores those as the record's origin (stream.Origin).
//
// A delivery is a queue, a channel or a mapping. A ledger is an internal stream that stores the state of a queue, or the leases
// and checkpoints of consumers. A series is the backups of one cluster. A chunk is the unit in which a backup stores a shard's
// batches.
package streamrestore

import (
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"time"
	"uuid"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/broker/backup"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/kms"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/bucket"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Restore is one run of `shardstream stream restore`.
type Restore struct {
	Stream, As string // the names in the backup and in the cluster
	Bucket     bucket.Bucket
	Choice     backup.Choice
	Brokers    *connect.BrokerFlags
	Keys       *kms.Keys // nil if the user has named no key service
	AcceptLoss []string
	Progress   *backup.Progress

	chosen, live snapshot // see choose
	shards       []*shard // the listed ones, by number
	result       Result
}

// Result describes a finished restore.
type Result struct {
	Stream         string    `json:"stream"`
	Backup         string    `json:"backup"`
	Until          time.Time `json:"until,omitzero"`
	Records        uint64    `json:"records"`
	Shards         int       `json:"shards"` // including the closed ones
	RetentionHours uint32    `json:"retentionHours"`
	Encrypted      bool      `json:"encrypted"`
	// Paused has the deliveries, which wait for an operator.
	Paused []metadata.RestoredDelivery `json:"paused,omitempty"`
	// LockedPolicy means that a resource policy could not be rewritten for the new name, and now denies everything.
	LockedPolicy bool `json:"lockedPolicy,omitempty"`
	// These two are set only if the size limit is higher than in the backup, because it would have deleted restored records.
	MaxBytes         int64 `json:"maxBytes,omitempty"`
	PreviousMaxBytes int64 `json:"previousMaxBytes,omitempty"`
}

// Unfinished is an error after which the stream is still CREATING, and another run continues the copy.
type Unfinished struct{ Err error }

func (u Unfinished) Error() string { return u.Err.Error() }
func (u Unfinished) Unwrap() error { return u.Err }

var errDeleted = errors.New("the stream was deleted during its restore")

// Run restores the stream, or continues its unfinished restore.
func (r *Restore) Run(ctx context.Context) (Result, error) {
	v, err := r.Brokers.FetchView(ctx)
	if err != nil {
		return Result{}, err
	}
	if metadata.BrokerBelowLevel(v.Meta.Brokers, metadata.FeatureStreamRestore) != nil {
		return Result{}, errors.New("a stream can't be restored " + metadata.UntilUpgraded)
	}
	unfinished, err := r.findUnfinished(v.Meta)
	if err != nil {
		return Result{}, err
	}
	plan, err := r.prepare(ctx)
	if err != nil {
		return Result{}, err
	}
	starts, err := r.starts(ctx)
	if err != nil {
		return Result{}, err
	}
	if unfinished == nil {
		err = r.checkStart(ctx, v)
	} else if !metadata.RestoresSame(unfinished, plan.Restore) {
		err = r.errOtherRestore(unfinished)
	}
	if err != nil {
		return Result{}, err
	}
	state, _ := r.chosen.Metadata()
	begin := plan.Begin(state, v.Meta.Cluster)
	r.movePolicies(v.Meta.Cluster.GetAccountId(), nil, &begin.Stream.Policy)
	begun, err := r.propose(ctx, &pb.Command{Op: &pb.Command_BeginRestore{BeginRestore: begin}})
	if err != nil {
		return Result{}, err
	}
	err = r.persist(ctx, func() error { return r.copyRest(ctx, begun) })
	if err == nil {
		err = r.end(ctx, plan, begun.StreamId, starts)
	}
	// Another run can continue the restore, unless the new stream is gone.
	if err != nil && !errors.Is(err, errDeleted) && !errors.As(err, new(admin.NotFound)) {
		err = Unfinished{err}
	}
	return r.result, err
}

// findUnfinished returns the unfinished restore that holds the name r.As, or nil if the name is free. Unless the user has chosen
// a backup or a time, it sets r.Choice to those of that restore, because the location may have newer backups by now.
func (r *Restore) findUnfinished(m *metadata.View) (*pb.StreamRestore, error) {
	holder := m.StreamByName(r.As)
	switch {
	case holder == nil:
		return nil, nil
	case metadata.IsDeleted(holder.Stream):
		return nil, fmt.Errorf("stream %s is being deleted: try again in a moment", r.As)
	case holder.Restore == nil:
		return nil, fmt.Errorf("stream %s exists, and a restore never replaces a stream: choose another name with --as", r.As)
	case !metadata.IsRestoring(holder.Stream):
		return nil, fmt.Errorf("stream %s exists: its restore from the backup %s was completed at %s. To restore it again, choose another name with --as",
			r.As, holder.Restore.From.GetName(), text.Time(holder.Restore.EndedMs))
	}
	from := holder.Restore.From
	if holder.Restore.StreamName != r.Stream {
		return nil, r.errOtherRestore(holder.Restore)
	}
	if r.Choice.Name == "" && r.Choice.Until.IsZero() {
		r.Choice = backup.Choice{Name: from.GetName(), Series: from.GetSeries()}
		if from.GetUntilMs() != 0 {
			r.Choice.Until = time.UnixMilli(from.GetUntilMs()).UTC()
		}
	}
	return holder.Restore, nil
}

func (r *Restore) errOtherRestore(other *pb.StreamRestore) error {
	return fmt.Errorf("stream %s is an unfinished restore of other records: those of stream %s in the backup %s. To continue that restore, "+
		"repeat its command without --backup and --until. To give it up, run 'shardstream stream delete %[1]s'", r.As, other.StreamName, other.From.GetName())
}

// until returns the time of --until, or the zero time if there is none or the chosen backup is older, and so has nothing to
// omit.
func (r *Restore) until() time.Time {
	if backup.TimeOf(r.chosen.Name()).Before(r.Choice.Until) {
		return time.Time{}
	}
	return r.Choice.Until
}

// prepare chooses the backup, and checks that its objects and the current encryption key exist.
func (r *Restore) prepare(ctx context.Context) (plan metadata.RestorePlan, err error) {
	if r.chosen, r.live, err = choose(ctx, r.Bucket, r.Choice, r.Stream); err != nil {
		return plan, err
	}
	s := r.chosen.stream
	if s.DataKey != 0 {
		if _, err := r.openKey(ctx, s.DataKey); err != nil {
			return plan, err
		}
	}
	if err := r.findShards(ctx); err != nil {
		return plan, err
	}
	plan = metadata.RestorePlan{Name: r.As, Ends: make(map[uint32]uint64), Restore: &pb.StreamRestore{
		From: &pb.RestoredFrom{Series: r.chosen.Series(), Name: r.chosen.Name()}, StreamId: s.Id, StreamName: r.Stream,
	}}
	if !r.until().IsZero() {
		plan.Restore.From.UntilMs = r.until().UnixMilli()
	}
	for _, sh := range r.shards {
		plan.Ends[sh.meta.Number] = sh.records()
		plan.Restore.Records += sh.records()
	}
	r.Progress.Total.Store(int64(plan.Restore.Records))
	r.result = Result{
		Stream: r.As, Backup: r.chosen.Name(), Until: r.until(), Records: plan.Restore.Records, Shards: len(r.shards),
		RetentionHours: s.RetentionHours, Encrypted: len(s.DataKeys) > 0,
	}
	return plan, nil
}

// findShards sets r.shards to the records that the restore copies.
//
// With --until, the reader cut ends each shard at that time. For a mirrored shard, that end can be too early (see cutCopies).
// Such a shard is taken in full from the reader uncut, and cutCopies searches for its exact end from the early one on.
func (r *Restore) findShards(ctx context.Context) (err error) {
	cut, uncut := r.chosen.Reader, r.chosen.Reader
	if !r.until().IsZero() {
		if cut, err = backup.NewReader(ctx, r.Bucket, backup.Choice{Name: r.chosen.Name(), Until: r.until()}); err != nil {
			return err
		}
		if uncut, err = backup.NewReader(ctx, r.Bucket, backup.Choice{Name: r.chosen.Name()}); err != nil {
			return err
		}
	}
	earlyEnds := make(map[*shard]uint64)
	for _, meta := range r.chosen.stream.Shards {
		if !metadata.IsListed(meta) {
			continue
		}
		early, err := cut.Shard(ctx, metadata.ShardID(meta))
		if err != nil {
			return err
		}
		s := newShard(meta, early)
		if meta.Mirrored && cut != uncut {
			whole, err := uncut.Shard(ctx, metadata.ShardID(meta))
			if err != nil {
				return err
			}
			s = newShard(meta, whole)
			earlyEnds[s] = s.newOffset(early.End)
		}
		r.shards = append(r.shards, s)
	}
	return r.cutCopies(ctx, earlyEnds, r.until().UnixMilli())
}

// openKey returns one of the data keys that the stream has in the backup.
func (r *Restore) openKey(ctx context.Context, id uint32) (cipher.AEAD, error) {
	if r.Keys == nil {
		return nil, fmt.Errorf("stream %s has encrypted records: add the gateways' --kms-keyring or --kms-endpoint", r.Stream)
	}
	_, view := r.chosen.Metadata()
	stored := r.chosen.stream.FindDataKey(id)
	key, err := r.Keys.Get(func() context.Context { return ctx }, kms.StoredKey(view.Cluster, r.chosen.stream.Stream, stored))
	if err != nil {
		return nil, fmt.Errorf("can't use the encryption key %s of stream %s: %w", stored.GetKeyId(), r.Stream, err)
	}
	return key, nil
}

// checkStart returns an error if a new restore should not begin.
func (r *Restore) checkStart(ctx context.Context, v *health.View) error {
	if err := loss.Check(r.losses(ctx, v), r.AcceptLoss); err != nil {
		return err
	}
	return r.checkRoom(ctx, *v)
}

// end makes the stream readable, and adds its consumers.
func (r *Restore) end(ctx context.Context, plan metadata.RestorePlan, id uint64, starts map[string]map[uint32]uint64) error {
	v, err := r.Brokers.FetchView(ctx)
	if err != nil {
		return err
	}
	if s := v.Meta.Stream(id); s != nil && !metadata.IsRestoring(s.Stream) { // a concurrent command has ended it, and has reported the deliveries
		return nil
	}
	state, _ := r.live.Metadata()
	end, paused := plan.End(state, v.Meta.State(), id, starts, newID)
	var policies []*string
	for _, c := range end.Stream.Consumers {
		policies = append(policies, &c.Policy)
	}
	for _, ledger := range end.Ledgers {
		policies = append(policies, &ledger.Policy)
	}
	r.movePolicies(v.Meta.Cluster.GetAccountId(), paused, policies...)
	r.result.Paused = paused
	if err := r.persist(ctx, func() error { return r.fitSizeLimit(ctx, end) }); err != nil {
		return err
	}
	_, err = r.propose(ctx, &pb.Command{Op: &pb.Command_EndRestore{EndRestore: end}})
	return err
}

// newID returns an id in the form that gateways give to a kind of delivery.
func newID(kind string) string {
	if kind == metadata.KindQueue {
		return address.NewQueueID()
	}
	return uuid.New().String()
}

func (r *Restore) propose(ctx context.Context, c *pb.Command) (result *pb.CommandResult, err error) {
	err = r.persist(ctx, func() (err error) {
		if result, err = r.Brokers.Propose(ctx, c); errors.As(err, new(admin.NotYet)) {
			return passing{err}
		}
		return err
	})
	return result, err
}
