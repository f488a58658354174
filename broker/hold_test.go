package broker

import (
	"log/slog"
	"testing"

	"shardstream/broker/control/controller"
	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func finishAt(level uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: level}}}
}

func TestHoldOfALoneNode(t *testing.T) {
	dir := t.TempDir()
	for i, start := range []struct {
		hold, finish bool
		want         uint32
	}{{true, false, metadata.MinLevel}, {false, true, metadata.MinLevel}, {true, false, metadata.FeatureLevel}} {
		b := open(t, dir, func(c *Config) { c.HoldUpgrade = start.hold })
		if _, err := b.control.Propose(t.Context(), finishAt(metadata.FeatureLevel+1)); err == nil {
			t.Error("the node accepts a level that it does not know")
		}
		if got := metadata.LevelOf(b.meta.State().Brokers()); got != start.want {
			t.Errorf("start %d: level %d, want %d", i, got, start.want)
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
	const previous = metadata.MinLevel
	for _, c := range []struct {
		flag                      bool
		remembered, cluster, want uint32
	}{
		{true, 0, previous, previous},
		{true, 11, previous, previous},
		{true, previous, metadata.FeatureLevel, 0},
		{false, previous, previous, previous},
		{false, 11, previous, 0}, // that hold has ended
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
	if mark, err := registerBeside(t, r, metadata.MinLevel); err != nil || mark != (incarnationMark{Confirmed: 1, Attempted: 1, Level: metadata.FeatureLevel}) {
		t.Errorf("got %+v, %v", mark, err)
	}
}

func TestGatewayBelowTheLevelHoldsNoRoundOfAChannel(t *testing.T) {
	b := open(t, t.TempDir(), func(c *Config) { c.HoldUpgrade = true })
	defer closeBroker(t, b)
	claim := func(level uint32) error {
		change := &pb.ChangeChannel{FeatureLevel: level, Change: &pb.ChangeChannel_Claim{Claim: &pb.ChannelClaim{Worker: "g"}}}
		_, err := b.control.Propose(t.Context(), &pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: change}})
		return err
	}
	must(t, claim(metadata.MinLevel))
	propose(t, b, finishAt(metadata.FeatureLevel))
	must(t, claim(metadata.FeatureLevel))
	if claim(metadata.MinLevel) == nil {
		t.Error("the broker has proposed the claim of a gateway that it refuses")
	}
}
