package main

import (
	"context"
	"io"
	"regexp"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func maintainable() *health.View {
	v := healthtest.ThreeNodes(2) // node-3 leads no shard
	for _, b := range v.Meta.Brokers {
		b.FeatureLevel, b.Incarnation, v.Nodes[b.NodeId].Status.Incarnation = metadata.FeatureLevel, 1, 1
	}
	return v
}

func TestMaintenanceCommands(t *testing.T) {
	entered := func(i int) func(*health.View) { return func(v *health.View) { v.Meta.Brokers[i].Maintenance = true } }
	for _, c := range []struct {
		args     string
		prepare  func(*health.View)
		refusals int
		want     string
		code     int
	}{
		{"maintenance enter node-3 --wait --interval 1ms", entered(2), 2, "yet\nbroker node-3 is in maintenance: you can stop it\n", exitOK},
		{"maintenance enter node-3", entered(2), 1, "nothing was changed yet", exitFailure},
		{"maintenance enter node-1", entered(0), 0, "it still leads 1 shard", exitOK},
		{"maintenance enter node-3 --wait", entered(0), 0, "somebody else", exitFailure},
		{
			"maintenance leave node-3 --wait --json", func(*health.View) {}, 0,
			`{"done":true,"message":"broker node-3 has left maintenance: it is in sync"}`, exitOK,
		},
		{
			"maintenance leave node-3", func(v *health.View) { v.Meta.Stream(1).Shards[0].InSync = []uint64{1, 2} }, 0,
			"1 replica of it is catching up", exitOK,
		},
		{"maintenance leave node-3", func(v *health.View) { v.Nodes["node-3"].Status.Incarnation++ }, 0, "it is not up", exitOK},
		{"maintenance leave node-3", func(v *health.View) {
			v.Meta.Stream(1).Shards[0].InSync = []uint64{1, 2}
			v.Nodes["node-1"].Status.SlowVerdicts = &pb.SlowVerdicts{Brokers: []*pb.SlowBroker{{NodeId: "node-3"}}}
		}, 0, "it is slow, and stays out of sync", exitOK},
		{"status", entered(2), 0, "node-3  live, maintenance", exitOK},
	} {
		v := maintainable()
		c.prepare(v)
		at := serveView(t, v)["node-1"]
		at.refusals = c.refusals
		expectCLI(t, "cluster "+c.args+" --broker "+at.address, c.code, regexp.QuoteMeta(c.want))
	}
}

type cancelOnWrite context.CancelFunc

func (c cancelOnWrite) Write(p []byte) (int, error) { c(); return len(p), nil }

// TestInterruptedMaintenanceFails checks that `enter --wait && reboot` does not reboot after Ctrl-C.
func TestInterruptedMaintenanceFails(t *testing.T) {
	at := serveView(t, maintainable())["node-1"]
	at.refusals = 1
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	args := strings.Fields("cluster maintenance enter node-3 --wait --broker " + at.address)
	if code := run(ctx, args, strings.NewReader(""), cancelOnWrite(cancel), io.Discard); code != exitFailure {
		t.Errorf("status %d", code)
	}
}
