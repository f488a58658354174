package lag

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestRecordsTellTwinsApart changes what the stream left has at the checkpoint's offset.
func TestRecordsTellTwinsApart(t *testing.T) {
	const found, doubt = "app on right, 1 workers: 6 in", "match both left and right"
	for name, c := range map[string]struct {
		edit func(*pb.ShardProgress)
		want string
	}{
		"too few records":    {func(p *pb.ShardProgress) { p.HighWatermark = 3 }, found},
		"another second":     {func(p *pb.ShardProgress) { p.Readers[0].ArrivalMs = 1000 }, found},
		"only a lower bound": {func(p *pb.ShardProgress) { p.Readers[0].ArrivalMs, p.Readers[0].Estimated = -1000, true }, doubt},
		"expired":            {func(p *pb.ShardProgress) { p.Start, p.Readers[0].ArrivalMs = 5, 9000 }, doubt},
		"offline":            {func(p *pb.ShardProgress) { *p = pb.ShardProgress{Problem: "offline"} }, doubt},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.edit = func(id uint64, p *pb.ShardProgress) {
				if id == w.Meta.StreamByName("left").Id {
					c.edit(p)
				}
			}
			w.put("app", KCL, "", kcl(0, stream.RecordSequence(0, 2, 3, 3)))
			w.expect(Filter{}, c.want)
		})
	}
}
