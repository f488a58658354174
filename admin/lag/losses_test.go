package lag

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestLossesOfApplications(t *testing.T) {
	const beforeLease, afterLease = 34_000, 200_000
	for name, c := range map[string]struct {
		items     []*pb.Item
		trimmedMs int64
		expired   bool // shard 0
		want      string
	}{
		"behind the start":       {items: items(kcl(3, after(3, 1))), want: "has lost 3 records that expired"},
		"at the start":           {items: items(kcl(3, after(3, 4)))},
		"unread descendant":      {items: items(kcl(0, after(0, 10))), trimmedMs: beforeLease, want: "has lost 4 records"},
		"expired parent":         {items: items(kcl(0, after(0, 3))), expired: true, want: "has lost 11 records"},
		"lease left behind":      {items: items(kcl(0, after(0, 3)), kcl(3, after(3, 5))), expired: true},
		"started after the trim": {items: items(kcl(3, trimHorizon)), trimmedMs: beforeLease},
		"passed an empty parent": {items: items(kcl(0, shardEnd)), trimmedMs: beforeLease},
		"waited before the trim": {items: items(kcl(0, shardEnd)), trimmedMs: afterLease, want: "has lost up to 4 records"},
		"latest":                 {items: items(kcl(3, "LATEST")), trimmedMs: afterLease},
		"unknown shard":          {items: items(kcl(9, after(9, 1)))},
	} {
		w := newWorld(t)
		w.trim(4)
		s := w.Meta.StreamByName("orders")
		s.RetentionHours, s.TrimmedBeforeMs = 24, c.trimmedMs
		if c.expired {
			s.Shards[0].State = pb.ShardState_SHARD_STATE_EXPIRED
		}
		w.put("app", KCL, "orders", c.items...)
		if got := w.measured("app").Troubles; (got == nil) != (c.want == "") || got != nil && !strings.HasPrefix(got[0].What, c.want) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}

func TestLossOfAFanOutConsumerNamesItsCause(t *testing.T) {
	for want, edit := range map[string]func(*pb.Stream){
		"raise the stream's retention": func(s *pb.Stream) { s.TrimmedBeforeMs, s.ExpiredBeforeMs = 5, 6 },
		"a trim of the records":        func(s *pb.Stream) { s.LastTrim = &pb.LastTrim{BeforeMs: 5} },
		"size limit of 1.0 MiB":        func(s *pb.Stream) { s.LastTrim = &pb.LastTrim{BeforeMs: 5, ForMaxBytes: 1 << 20} },
		"a trim or the stream's size":  func(s *pb.Stream) { s.TrimmedBeforeMs = 5 },
	} {
		w := newWorld(t)
		w.trim(4)
		s := w.Meta.StreamByName("orders")
		s.Consumers, s.MaxBytes = []*pb.Consumer{{Name: "c0"}}, 2<<20
		edit(s.Stream)
		w.subscriptions = map[uint32][]uint64{3: {1}}
		got := w.measured("c0").Troubles
		if len(got) != 1 || !strings.HasPrefix(got[0].What, "has lost 3 records") || !strings.Contains(got[0].What+got[0].Do, want) {
			t.Errorf("got %v, want %q", got, want)
		}
	}
}

func TestManyConsumersShareFewMeasurements(t *testing.T) {
	times, calls := make([]int64, 5000), 0
	for i := range times {
		times[i] = int64(i)
	}
	exact := func(ms int64) float64 { return 1 - float64(ms)/5000 }
	shares := sampleShares(times, func(ms int64) float64 {
		calls++
		return exact(ms)
	})
	for _, ms := range times {
		if low := exact(ms) - shares[ms]; low < 0 || low > shareTolerance || calls > 40 {
			t.Fatalf("got %v at %d after %d measurements", shares[ms], ms, calls)
		}
	}
}
