package broker

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
)

func TestChannelLagIsVisibleWithoutGateways(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	b := open(t, t.TempDir(), func(c *Config) { c.Registerer = registry })
	defer closeBroker(t, b)
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "a", "b", "c")
	_, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{
		StreamId: s.Id, Channel: &pb.Channel{
			Id: "id", Name: "lake", Cursors: map[uint32]*pb.ChannelCursor{0: {Offset: 1}},
			Settings: &pb.ChannelSettings{Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}},
		},
	}}}})
	must(t, err)
	families, err := registry.Gather()
	must(t, err)
	got := make(map[string]float64)
	for _, f := range families {
		if name, ok := strings.CutPrefix(f.GetName(), "shardstream_channel_"); ok {
			got[name] = f.Metric[0].GetGauge().GetValue()
		}
	}
	if len(got) != 13 || got["pending_records"] != 2 || got["retention_seconds"] != 24*3600 {
		t.Errorf("got %v", got)
	}
}
