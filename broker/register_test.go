package broker

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/control/controller"
	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// soleLeader is the metadata of a node that leads raft without followers.
type soleLeader struct {
	link.Metadata
	state   *metadata.State
	changed chan struct{}
	before  func(*pb.Command) error // runs before each proposal; an error keeps the command from being applied
}

func (r *soleLeader) IsLeader() bool                            { return true }
func (r *soleLeader) State() *metadata.State                    { return r.state }
func (r *soleLeader) Watch() (*metadata.State, <-chan struct{}) { return r.state, r.changed }
func (r *soleLeader) ReadIndex(context.Context) (uint64, error) { return r.state.Index(), nil }

func (r *soleLeader) Propose(_ context.Context, c *pb.Command) (*pb.CommandResult, error) {
	if r.before != nil {
		if err := r.before(c); err != nil {
			return nil, err
		}
	}
	return r.apply(c), nil
}

func (r *soleLeader) apply(c *pb.Command) (result *pb.CommandResult) {
	r.state, result = r.state.Apply(r.state.Index()+1, c)
	return result
}

// TestRegistrationWhoseAnswerIsLost_I8 loses the answer to a registration, and varies when the command
// is applied. The disk must not be declared lost, and the process must get the newest incarnation.
func TestRegistrationWhoseAnswerIsLost_I8(t *testing.T) {
	// These are the times at which the first attempt is applied.
	const (
		never = iota
		atOnce
		beforeTheNext // after the node has read the metadata again
		afterTheNext
	)
	for name, when := range map[string]int{"never": never, "at once": atOnce, "before the next attempt": beforeTheNext, "after the next attempt": afterTheNext} {
		for _, restarts := range []bool{false, true} {
			if restarts {
				name += ", and the process restarts"
			}
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					when := when // becomes never once the command has been applied
					r := &soleLeader{state: metadata.NewState(), changed: make(chan struct{})}
					dir := t.TempDir()
					c := &link.Control{Node: "a", ClusterID: func() string { return "c" }, Meta: r, Clock: link.NewClock()}
					c.Here = &controller.Service{Control: c}
					broker := &pb.Broker{NodeId: "a", DiskId: "disk", FeatureLevel: metadata.FeatureLevel}
					register := func(ctx context.Context) uint64 {
						t.Helper()
						mark, err := registerBroker(ctx, c, slog.New(slog.DiscardHandler), Config{DataDir: dir}, 1, broker)
						if err != nil && ctx.Err() == nil {
							t.Fatal(err)
						}
						return mark.Confirmed
					}
					r.apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{Shards: 10}}}})
					register(t.Context())
					id := r.apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
						Name: "s", ShardCount: 1, Mode: pb.StreamMode_STREAM_MODE_PROVISIONED, Placement: []*pb.ReplicaNodes{{NodeIds: []string{"a"}}},
					}}}).StreamId
					r.apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
						NodeId: "a", Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: id, ReplicaId: r.state.Shard(id, 0).Replicas[0].Id}},
					}}})

					ctx, crash := context.WithCancel(t.Context())
					defer crash()
					var first *pb.Command
					r.before = func(cmd *pb.Command) error {
						if first == nil && cmd.GetRegisterBroker() != nil {
							first = cmd
							if when == atOnce {
								r.apply(first)
							}
							if restarts {
								crash()
							}
							return stream.Errorf(stream.Timeout, "test", "the answer is lost")
						}
						if first != nil && when == beforeTheNext {
							when = never
							r.apply(first)
						}
						return nil
					}
					incarnation := register(ctx)
					if restarts {
						incarnation = register(t.Context())
					}
					if when == afterTheNext {
						r.apply(first)
					}
					if got := r.state.Broker("a").Incarnation; got != incarnation {
						t.Errorf("the process has incarnation %d, but the metadata has %d", incarnation, got)
					}
					if replicas := r.state.Shard(id, 0).Replicas; len(replicas) != 1 || replicas[0].Id != 1 {
						t.Errorf("an intact disk was declared lost: %v", replicas)
					}
				})
			})
		}
	}
}

func TestLastIncarnation_I11(t *testing.T) {
	for _, c := range []struct {
		name  string
		mark  incarnationMark
		known uint64
		want  uint64
	}{
		{"a new disk", incarnationMark{}, 0, 0},
		{"a new disk of a known node", incarnationMark{}, 5, 0},
		{"a restart", incarnationMark{Confirmed: 5, Attempted: 5}, 5, 5},
		{"a crash before the registration was applied", incarnationMark{Confirmed: 5, Attempted: 6}, 5, 5},
		{"a crash before its outcome was saved", incarnationMark{Confirmed: 5, Attempted: 6}, 6, 6},
		{"an old copy", incarnationMark{Confirmed: 3, Attempted: 3}, 5, 3},
		{"an old copy with an attempt", incarnationMark{Confirmed: 3, Attempted: 4}, 5, 3},
	} {
		if got := c.mark.lastIncarnation(c.known); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestIncarnationMarkIsSaved(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []incarnationMark{{}, {1, 2, 0, hold{}}, {2, 2, 15, hold{15, 5}}} {
		if want != (incarnationMark{}) {
			must(t, want.save(dir))
		}
		if got, err := loadIncarnation(dir); err != nil || got != want {
			t.Fatalf("%+v, %v, want %+v", got, err, want)
		}
	}
}

// lateLeader shows new metadata only after a delay.
type lateLeader struct {
	soleLeader
	old   *metadata.State // the metadata that Watch returns during the delay
	until time.Time
}

func (r *lateLeader) State() *metadata.State { s, _ := r.Watch(); return s }

func (r *lateLeader) Watch() (*metadata.State, <-chan struct{}) {
	wait := time.Until(r.until)
	if wait <= 0 {
		return r.soleLeader.Watch()
	}
	changed := make(chan struct{})
	time.AfterFunc(wait, func() { close(changed) })
	return r.old, changed
}

// TestRegisteredNodeSeesItsRegistration checks that registerBroker waits until the node's own
// metadata has the registration. Until then, all replicas of the node look in sync, and CaughtUp
// would allow the restart of the next broker.
func TestRegisteredNodeSeesItsRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &lateLeader{soleLeader: soleLeader{state: metadata.NewState()}}
		r.apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{Shards: 10}}}})
		r.before = func(*pb.Command) error {
			r.old, r.until = r.state, time.Now().Add(100*time.Millisecond)
			return nil
		}
		c := &link.Control{Node: "a", ClusterID: func() string { return "c" }, Meta: r, Clock: link.NewClock()}
		c.Here = &controller.Service{Control: c}
		mark, err := registerBroker(t.Context(), c, slog.New(slog.DiscardHandler), Config{DataDir: t.TempDir()}, 1, &pb.Broker{NodeId: "a", DiskId: "disk"})
		if got := r.State().Broker("a").GetIncarnation(); err != nil || got != mark.Confirmed {
			t.Errorf("the node's metadata has incarnation %d, but the node has %d: %v", got, mark.Confirmed, err)
		}
	})
}
