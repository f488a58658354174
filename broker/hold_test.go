package broker

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/broker/controller"
	"shardstream/broker/identity"
	"shardstream/broker/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func withHold(c *bubbleCluster) { c.holdUpgrade = true }

func finishAt(level uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: level}}}
}

func TestHoldOfALoneNode(t *testing.T) {
	dir := t.TempDir()
	for i, start := range []struct {
		hold, finish bool
		want         uint32
	}{{true, false, metadata.OldestHeldLevel}, {false, true, metadata.OldestHeldLevel}, {true, false, metadata.FeatureLevel}} {
		b := open(t, dir, func(c *Config) { c.HoldUpgrade = start.hold })
		if _, err := b.control.Propose(t.Context(), finishAt(metadata.FeatureLevel+1)); err == nil {
			t.Error("the node accepts a level that it does not know")
		}
		if got := metadata.LevelOf(b.meta.State().Brokers()); got != start.want || b.identity.FormatVersion != identity.PlainFormat {
			t.Errorf("start %d: level %d and format %d, want level %d", i, got, b.identity.FormatVersion, start.want)
		}
		if start.finish {
			propose(t, b, finishAt(metadata.FeatureLevel))
		}
		closeBroker(t, b)
	}
}

// registerBeside registers a broker with a hold, in a cluster whose other broker has a level.
func registerBeside(t *testing.T, r *soleLeader, level uint32) (incarnationMark, error) {
	return registerWith(t, r, level, Config{DataDir: t.TempDir(), HoldUpgrade: true})
}

func registerWith(t *testing.T, r *soleLeader, level uint32, cfg Config) (incarnationMark, error) {
	r.state = metadata.NewState()
	r.apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32)}}})
	other := &pb.Broker{NodeId: "z", DiskId: "z", FeatureLevel: level}
	r.apply(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: other}}})
	c := &link.Control{Node: "a", Meta: r, Clock: link.NewClock()}
	c.Here = &controller.Service{Control: c}
	return registerBroker(t.Context(), c, slog.New(slog.DiscardHandler), cfg, 1, &pb.Broker{NodeId: "a", DiskId: "disk"})
}

func TestHoldKeepsTheLevelOfTheCluster(t *testing.T) {
	for _, c := range []struct {
		flag                      bool
		remembered, cluster, want uint32
	}{
		{true, 0, 11, 11},
		{true, 0, 12, 12},
		{true, 11, 12, 12},
		{false, 11, 11, 11},
		{false, 12, 12, 12},
		{false, 11, 12, 0}, // that hold has ended
	} {
		r, cfg := &soleLeader{}, Config{DataDir: t.TempDir(), HoldUpgrade: c.flag}
		if err := (&incarnationMark{Hold: hold{Level: c.remembered}}).save(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		mark, err := registerWith(t, r, c.cluster, cfg)
		if got := r.state.Broker("a").GetFeatureLevel(); err != nil || got != c.cluster || mark.Hold.Level != c.want {
			t.Errorf("%+v: got level %d, %+v and %v", c, got, mark.Hold, err)
		}
	}
}

func TestHoldEndsDuringARegistration(t *testing.T) {
	r := &soleLeader{}
	r.before = func(*pb.Command) error {
		r.apply(finishAt(metadata.FeatureLevel))
		return nil
	}
	if mark, err := registerBeside(t, r, metadata.OldestHeldLevel); err != nil || mark != (incarnationMark{Confirmed: 1, Attempted: 1}) {
		t.Errorf("got %+v, %v", mark, err)
	}
}

func TestHoldDoesNotSkipARelease(t *testing.T) {
	if _, err := registerBeside(t, &soleLeader{}, metadata.OldestHeldLevel-1); err == nil || !strings.Contains(err.Error(), "broker z") {
		t.Errorf("got %v", err)
	}
}

// TestBubbleLastCopyDuringAHold_I29 checks that a last copy waits visibly for the end of the hold, whether or
// not it is still a replica. No broker restarts at that end.
func TestBubbleLastCopyDuringAHold_I29(t *testing.T) {
	for name, replaced := range map[string]bool{"follower": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			inBubbleCluster(t, 4, func(c *bubbleCluster) {
				c.ensureStream("s", 1)
				id := c.state().StreamByName("s").Id
				c.putTo(id, "old")
				late, intact := c.continueWithout(id, func(_, _ *bubbleNode) { c.putTo(id, "a", "b", "c") })
				if replaced {
					c.replace(id, intact)
				}
				for _, n := range c.nodes {
					n.expectErrors() // the leader's alarm
				}
				bringUp(intact)
				expect := func(what, do string, lacking int) {
					c.t.Helper()
					time.Sleep(8 * time.Second) // of the bubble's clock, in which leaderships move back
					c.await(what, func() bool {
						all, got := health.Examine(c.view()).Findings, 0
						for _, n := range c.nodes {
							got += n.broker().host.CountMissingCommitted()
						}
						return len(all) > 0 && strings.Contains(all[0].What, what) && strings.Contains(all[0].Do, do) && got == lacking
					})
				}
				expect(intact.name+" has 3 records that the leader lacks", "cluster upgrade finish", 1)
				propose(c.t, late.broker(), finishAt(metadata.FeatureLevel))
				expect(intact.name+" has the last copy of 3 records", "cluster salvage", 0)
			}, withTwo, withHold)
		})
	}
}
