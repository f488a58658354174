package lag

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const hourMs = 3_600_000

// addChannel adds a channel that has just delivered to a stream.
func (w *world) addChannel(streamName, name string) *pb.Channel {
	s := w.Meta.StreamByName(streamName)
	ch := &pb.Channel{Id: "id-" + name, Name: name, Status: pb.ChannelStatus_CHANNEL_STATUS_ACTIVE, DeliveredMs: w.nowMs}
	s.Channels = append(s.Channels, ch)
	return ch
}

// reasons returns the reasons of each consumer's troubles.
func (w *world) reasons(f Filter) string {
	list, err := w.Measure(w.t.Context(), f)
	w.must(err)
	var all []string
	for _, n := range list {
		all = append(all, n.Name+listReasons(n.Troubles))
	}
	return strings.Join(all, " ")
}

// export lets measurements use those of an exporter, and returns the number of times that they have.
func (w *world) export() (calls *int) {
	calls = new(int)
	e := &Exporter{Leads: func() bool { return true }, Cluster: func() Cluster { return w.Cluster }}
	e.Refresh(w.t.Context())
	w.Exported = func(context.Context) *pb.LagTotals {
		*calls++
		return e.Totals()
	}
	return calls
}

// later is a world whose shard leaders report another time.
type later struct{ *world }

func (w later) Progress(ctx context.Context, in *pb.ProgressRequest, _ ...grpc.CallOption) (*pb.ProgressResponse, error) {
	out, err := w.world.Progress(ctx, in)
	out.NowMs = w.nowMs
	return out, err
}

func TestThresholdsFollowTheRetention(t *testing.T) {
	for _, c := range []struct {
		hours         uint32
		minutesBehind int64
		want          string
	}{{1, 10, "app[]"}, {1, 20, "app[behind]"}, {1, 50, "app[at-risk behind]"}, {87_600, 5 * 60, "app[]"}, {87_600, 48 * 60, "app[behind]"}} {
		w := newWorld(t)
		w.Meta.StreamByName("orders").RetentionHours = c.hours
		w.nowMs += c.minutesBehind * 60_000
		w.Data = func(context.Context, string) (pb.DataClient, error) { return later{w}, nil }
		w.put("app", KCL, "orders", kcl(3, after(3, 5)))
		if got := w.reasons(Filter{}); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAllKindsShareTheThresholdsOfABacklog(t *testing.T) {
	for hours, want := range map[int64]string{
		5:  "app[] daily[] m[] raw[]",
		7:  "app[behind] daily[] m[behind] raw[behind]",
		17: "app[behind] daily[] m[behind] raw[behind]",
		19: "app[at-risk behind] daily[at-risk behind] m[at-risk behind] raw[at-risk behind]",
	} {
		w := newWorld(t)
		w.nowMs += hours * hourMs
		w.Data = func(context.Context, string) (pb.DataClient, error) { return later{w}, nil }
		w.put("app", KCL, "orders", kcl(3, after(3, 5)))
		w.addMapping("m", at(0, 10), at(1, 10), at(2, 10), at(3, 2))
		w.addChannel("orders", "raw")
		w.addChannel("orders", "daily").Settings = &pb.ChannelSettings{FreshnessS: 24 * 3600}
		if got := w.reasons(Filter{}); got != want {
			t.Errorf("after %d hours: got %s, want %s", hours, got, want)
		}
	}
}

func TestChannelNamesWhyItCannotRead(t *testing.T) {
	for _, c := range []struct {
		text     string
		failures uint32
		want     string
	}{
		{string(stream.DeniedByPolicy), 1, "raw[denied]"},
		{string(stream.DeniedByPolicy), 0, "raw[]"},
		{string(stream.KeyUnusable), 1, "raw[key-unusable]"},
		{string(stream.ReadFailed), 2, "raw[]"},
		{string(stream.ReadFailed), 3, "raw[unreadable]"},
		{"the bucket refuses", 3, "raw[failing]"},
	} {
		w := newWorld(t)
		w.addChannel("left", "raw").Error = &pb.ChannelError{Text: c.text + ": secret", Failures: c.failures}
		if got := w.reasons(Filter{}); got != c.want {
			t.Errorf("%d times %q: got %s, want %s", c.failures, c.text, got, c.want)
		}
		n := w.measured("raw")
		revealed := fmt.Sprint(n.Reveal().Troubles)
		if strings.Contains(revealed, "secret") != (n.Troubles != nil) || strings.Contains(fmt.Sprint(n.Troubles), "secret") {
			t.Errorf("%q: readers see %s, and others %v", c.text, revealed, n.Troubles)
		}
	}
}

func TestApplicationGetsTheCauseThatADeliveryHasFound(t *testing.T) {
	w := newWorld(t)
	w.put("app", KCL, "orders", kcl(3, after(3, 5)))
	w.Meta.StreamByName("orders").DataKeys = []*pb.DataKey{{}}
	w.addChannel("orders", "raw").Error = &pb.ChannelError{Text: string(stream.KeyUnusable), Failures: 1}
	if got := w.reasons(Filter{}); got != "app[key-unusable] raw[key-unusable]" {
		t.Errorf("together: %s", got)
	}
	w.export()
	if got := w.reasons(Filter{Name: "app"}); got != "app[key-unusable]" {
		t.Errorf("alone: %s", got)
	}
}

func TestOnlyTheExporterMeasuresSizeLimits(t *testing.T) {
	w := newWorld(t)
	w.addChannel("left", "raw")
	w.edit = func(_ uint64, p *pb.ShardProgress) {
		p.BytesSince = 80
		for _, r := range p.Readers {
			r.ArrivalMs = w.nowMs - 1000
		}
	}
	if calls := w.export(); w.reasons(Filter{}) != "raw[]" || *calls > 0 {
		t.Errorf("without a limit: %s after %d calls", w.reasons(Filter{}), *calls)
	}
	w.Meta.StreamByName("left").MaxBytes = 100
	w.export()
	w.calls = 0
	if got := w.reasons(Filter{}); got != "raw[at-risk]" || w.calls != 1 {
		t.Errorf("with a limit: %s after %d calls", got, w.calls)
	}
	if seconds := w.measured("raw").SecondsToExpiry(w.Meta, w.nowMs); seconds != nil {
		t.Errorf("the records are said to last for %v s", *seconds)
	}
}

func TestLossDoesNotEndTheWarningOfFurtherLosses(t *testing.T) {
	for bytes, want := range map[uint64]string{90: "raw[expired at-risk]", 10: "raw[expired]"} {
		w := newWorld(t)
		w.addChannel("left", "raw").ExpiredMs = w.nowMs
		w.Meta.StreamByName("left").MaxBytes = 100
		w.edit = func(_ uint64, p *pb.ShardProgress) {
			p.BytesSince = bytes
			for _, r := range p.Readers {
				r.ArrivalMs = w.nowMs - 1000
			}
		}
		w.export()
		if got := w.reasons(Filter{}); got != want {
			t.Errorf("%d %% of the limit behind: got %s, want %s", bytes, got, want)
		}
	}
}

// The default adapter sees a channel as it would see a new kind.
func TestDefaultAdapterNeedsOnlyTheMetadata(t *testing.T) {
	for want, change := range map[string]func(*world, *pb.Channel){
		"10 []":        func(*world, *pb.Channel) {},
		"3 []":         func(_ *world, ch *pb.Channel) { ch.Cursors = map[uint32]*pb.ChannelCursor{0: {Offset: 7}} },
		"10 [stalled]": func(_ *world, ch *pb.Channel) { ch.DeliveredMs = 1 },
		"10 [failing]": func(_ *world, ch *pb.Channel) { ch.Status = pb.ChannelStatus_CHANNEL_STATUS_FAILED },
		"10 [denied]": func(_ *world, ch *pb.Channel) {
			ch.Error = &pb.ChannelError{Text: string(stream.DeniedByPolicy), Failures: 1}
		},
		"6 [expired]": func(w *world, _ *pb.Channel) { w.edit = func(_ uint64, p *pb.ShardProgress) { p.Start = 4 } },
	} {
		w := newWorld(t)
		change(w, w.addChannel("left", "raw"))
		all := deliveriesOf(w.Meta, w.Meta.StreamByName("left"))
		readers, observe := adapterOf("new kind").locate(t.Context(), w.Cluster, all)
		n := all[0]
		n.facts.nowMs = w.measureReaders(t.Context(), readers, "")
		observe()
		n.sum()
		n.judge(w.Meta)
		if got := fmt.Sprint(n.Lag.Records, " ", listReasons(n.Troubles)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTroubleHasItsLevelInJSON(t *testing.T) {
	got, err := json.Marshal(Trouble{Reason: AtRisk, What: "w", Do: "d"})
	if want := `{"reason":"at-risk","what":"w","do":"d","level":"warning","attention":true}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}
