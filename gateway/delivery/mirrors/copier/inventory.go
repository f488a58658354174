package copier

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/foreign"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The copier compares a mirror's consumers with the inventory of its source. That moves the standby consumers
// (follow.go), and finds what the mirror lacks (missing_resources.go).

const (
	inventoryEvery = 10 * time.Second
	// rarely is the pause between calls that a source refuses, and between listings through the public API.
	rarely = 5 * time.Minute
)

// InventorySource is source.Stream.
type InventorySource interface {
	Inventory(context.Context) (source.Inventory, error)
	PublicInventory(context.Context) source.Inventory
}

// InventoryConfig has the calls for standby consumers, lacks and coverage. The errors of Open, of its result and of
// Streams name nothing in this cluster.
type InventoryConfig struct {
	// Open returns a stream of a role's source. It makes no call.
	Open func(role, name string) (InventorySource, error)
	// Streams returns the sorted names of the source's streams that a role may mirror.
	Streams func(ctx context.Context, role string) ([]string, error)
	// OffsetAfter returns the offset of a shard's first record after a sequence number, or the shard's end.
	OffsetAfter func(ctx context.Context, id stream.ShardID, number string) (uint64, error)
	// RecordAfter reads the source's first record after a sequence number, or with counter 0 the shard's oldest record.
	RecordAfter func(ctx context.Context, m *pb.Mirror, n stream.SequenceNumber) (source.Page, error)
}

// comparer is the state of the goroutine that compares a mirror with its source's inventory.
type comparer struct {
	*mirror
	// refusal is ErrNoInventory, ErrInventoryDenied or nil. It stands for the source's response until retryAt.
	refusal error
	retryAt time.Time
	pause   time.Duration

	public   source.Inventory // what the public API has listed
	publicAt time.Time

	closedOffsets map[numberInShard]uint64 // those that the last round has found in closed shards
	start         startCheck
}

func (m *mirror) keepComparing(ctx context.Context) {
	c := &comparer{mirror: m}
	for ctx.Err() == nil {
		v := m.cfg.Metadata.Load().Stream(m.id)
		if !isRunning(v) {
			return
		}
		began := time.Now()
		c.compare(ctx, v)
		_ = wait.For(ctx, time.Second)
		m.awaitNewConsumer(ctx, v, began.Add(inventoryEvery))
	}
}

// awaitNewConsumer waits until a deadline, or until the stream has another number of consumers than v.
func (m *mirror) awaitNewConsumer(ctx context.Context, v *metadata.Stream, deadline time.Time) {
	count := func(v *metadata.Stream) int { return metadata.CountDeliveries(v.Stream) + len(v.Consumers) }
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_, _ = m.cfg.Metadata.Await(ctx, func(view *metadata.View) bool {
		now := view.Stream(m.id)
		return now == nil || count(now) != count(v)
	})
}

// compare makes one comparison, and puts its result into the status. After a failure, the previous result stays.
func (c *comparer) compare(ctx context.Context, v *metadata.Stream) {
	c.mu.Lock()
	previous := c.status.Inventory
	c.mu.Unlock()
	next := &pb.MirrorInventory{
		AtMs: previous.GetAtMs(), Lacks: previous.GetLacks(), Unknown: previous.GetUnknown(),
		Settings: previous.GetSettings(), UnassignedTables: previous.GetUnassignedTables(),
		FollowedMs: previous.GetFollowedMs(), WithoutCounterpart: previous.GetWithoutCounterpart(),
		Work: previous.GetWork(), NonStandbys: previous.GetNonStandbys(),
		ConsumersStopped: previous.GetConsumersStopped(), TableOwners: previous.GetTableOwners(),
	}
	beganMs := c.cfg.NowMs()
	inventory, err := c.fetch(ctx, v, len(next.FollowedMs) > 0)
	hasInventory := err == nil
	if hasInventory {
		next.ConsumersStopped = inventory.ConsumersStopped
		err = c.follow(ctx, inventory, beganMs, next)
	} else if errors.Is(err, source.ErrNoInventory) {
		inventory, hasInventory = c.publicInventory(ctx, v), true
		if len(next.FollowedMs) == 0 { // otherwise standby consumers have stopped following
			err = nil
		}
	}
	err = cmp.Or(err, c.followCarried(ctx, inventory, next))
	view := c.cfg.Metadata.Load()
	v = view.Stream(c.id)
	if ctx.Err() != nil || v == nil {
		return
	}
	if hasInventory {
		next.NonStandbys, next.SourceIsStalled = findNonStandbys(view.Deliveries(v), inventory), inventory.Stalled
		next.AtMs = beganMs
		next.TableOwners = findTableOwners(view, inventory, next.TableOwners)
		inventory = withoutTables(inventory, next.TableOwners)
		next.Lacks, next.Unknown = findMissing(view, v, inventory)
		next.Settings, next.UnassignedTables = compareSettings(view, v, inventory), c.unassignedTables(view, inventory)
	}
	next.Error = noteError(c.log, "cannot compare a mirror's consumers with those of its source", err, previous.GetError(), beganMs)
	c.mu.Lock()
	c.status.Inventory = next
	c.mu.Unlock()
}

// fetch returns the inventory of the mirror's source. It repeats a refused call only after growing pauses.
func (c *comparer) fetch(ctx context.Context, v *metadata.Stream, hasFollowed bool) (source.Inventory, error) {
	if time.Now().Before(c.retryAt) {
		return source.Inventory{}, c.refusal
	}
	from, err := c.cfg.Inventory.Open(c.stored.RoleArn, c.stored.Source)
	if err != nil {
		return source.Inventory{}, redact.Public(err)
	}
	inventory, err := from.Inventory(ctx)
	switch {
	case errors.Is(err, source.ErrNoInventory) && !hasFollowed:
		c.pause = rarely
	case errors.Is(err, source.ErrNoInventory) || errors.Is(err, source.ErrInventoryDenied):
		c.pause = wait.Backoff{First: inventoryEvery, Max: rarely}.Next(c.pause)
	case err != nil: // the source may return at any time
		c.pause = 0
	default:
		c.pause, err = 0, inventory.CheckSourceOf(c.stored.Id, v.CreatedMs)
	}
	c.refusal, c.retryAt = redact.Public(err), time.Now().Add(c.pause)
	return inventory, c.refusal
}

// publicInventory returns what the public API tells about a source without an inventory. The calls need further
// permissions and count against AWS's limits, so only a mirror that covers its role makes them.
func (c *comparer) publicInventory(ctx context.Context, v *metadata.Stream) source.Inventory {
	from, err := c.cfg.Inventory.Open(c.stored.RoleArn, c.stored.Source)
	if err != nil || !v.Mirror.GetCoversRole() {
		return source.Inventory{Hidden: mirrorcheck.MissingKinds()}
	}
	if time.Since(c.publicAt) >= rarely {
		c.public = from.PublicInventory(ctx)
		c.publicAt = time.Now()
	}
	return c.public
}

// noteError returns the status's form of the error of an attempt, or nil. It logs an error that differs from the previous one.
func noteError(log *slog.Logger, message string, err error, previous *pb.MirrorError, beganMs int64) *pb.MirrorError {
	if err == nil {
		return nil
	}
	if err.Error() != previous.GetText() {
		log.Warn(message, "error", foreign.ForOperator(source.Detail(err)))
	}
	return &pb.MirrorError{Text: err.Error(), PublicText: redact.PublicText(err), SinceMs: cmp.Or(previous.GetSinceMs(), beganMs)}
}
