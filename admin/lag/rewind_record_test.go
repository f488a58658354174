package lag

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/internal/values"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func toNumber(n stream.SequenceNumber) values.StreamPosition {
	return values.StreamPosition{Sequence: n.String()}
}

func pastNumber(n stream.SequenceNumber) values.StreamPosition {
	return values.StreamPosition{Sequence: n.String(), After: true}
}

func TestRewindToRecord(t *testing.T) {
	siblings := items(kcl(1, after(1, 4)), kcl(2, after(2, 4)))
	for name, c := range map[string]struct {
		leases []*pb.Item
		to     values.StreamPosition
		next   stream.Offset
		lag    int
	}{
		"forward":            {siblings, toNumber(after(1, 6)), 5, 21},
		"past a record":      {siblings, pastNumber(after(1, 5)), 5, 21},
		"first record":       {siblings, toNumber(after(1, 1)), 0, 26},
		"start of the shard": {siblings, toNumber(stream.StartSequence(1, 1)), 0, 26},
		"earlier checkpoint": {siblings, toNumber(stream.ContinuationSequence(1, 1, 2, 1)), 2, 24},
		"end of a parent":    {siblings, pastNumber(after(1, 10)), 10, 16},
		"finished parent":    {items(kcl(1, shardEnd), kcl(2, shardEnd), kcl(3, trimHorizon)), toNumber(after(1, 9)), 8, 12},
		"several streams":    {multiStream, toNumber(after(3, 3)), 2, 8},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.put("app", KCL, "orders", c.leases...)
			for range 2 { // a retry has the same result
				steps, err := w.PlanRewind(t.Context(), Filter{Name: "app"}, c.to, 0)
				want := stream.ContinuationSequence(c.to.Number().Shard, 1, c.next, 1).String()
				if err != nil || len(steps) != 1 || steps[0].To != want || steps[0].After != uint64(10-c.next) {
					t.Fatalf("got %+v, %v", steps, err)
				}
				w.must(w.Rewind(t.Context(), steps))
				w.expect(Filter{"app", "orders"}, fmt.Sprintf(": %d in", c.lag))
			}
		})
	}
}

func TestRewindToRecordRefusals(t *testing.T) {
	inLast := items(kcl(3, after(3, 5)))
	trim := func(_ uint64, p *pb.ShardProgress) { p.Start = 10; p.Readers[0].Sequence = "" }
	olderBroker := func(_ uint64, p *pb.ShardProgress) { p.Readers[0].Sequence = "" }
	for name, c := range map[string]struct {
		leases []*pb.Item
		to     stream.SequenceNumber
		edit   func(uint64, *pb.ShardProgress)
		want   string
	}{
		"other stream":      {inLast, twin, nil, "no record"},
		"other arrival":     {inLast, stream.RecordSequence(3, 1, 2, 99), nil, "no record"},
		"other shard":       {inLast, after(9, 1), nil, "no record"},
		"beyond the end":    {inLast, after(3, 11), nil, "no record"},
		"future checkpoint": {inLast, stream.ContinuationSequence(3, 1, 11, 1), nil, "no record"},
		"trimmed":           {inLast, after(3, 2), trim, "no record"},
		"unconfirmed":       {inLast, after(3, 2), olderBroker, "did not confirm"},
		"passed parent":     {items(kcl(2, shardEnd), kcl(3, after(3, 5))), after(2, 2), nil, "has moved on"},
		"unfinished parent": {items(kcl(0, after(0, 1)), kcl(3, trimHorizon)), after(3, 2), nil, "not finished the parents"},
		"no lease":          {items(kcl(3, trimHorizon)), after(2, 2), nil, "no lease"},
	} {
		w := newWorld(t)
		w.put("app", KCL, "orders", c.leases...)
		w.edit = c.edit
		if _, err := w.PlanRewind(t.Context(), Filter{Name: "app"}, toNumber(c.to), 0); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestRewindOfMappingToRecord(t *testing.T) {
	w, f := newWorld(t), Filter{Name: "m"}
	m, _ := w.addMapping("m", at(0, 10), failingAt(1, 4), at(2, 7))
	m.Enabled = false
	w.must(w.Assignments().Leave(t.Context(), "g"))
	for shard, want := range map[uint32]string{0: "has moved on", 3: "not finished the parents"} {
		if _, err := w.PlanRewind(t.Context(), f, toNumber(after(shard, 2)), 0); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	steps, err := w.PlanRewind(t.Context(), f, pastNumber(after(1, 5)), 0)
	w.must(err)
	w.must(w.Rewind(t.Context(), steps))
	if got := w.measured("m"); got.Lag.Records != 18 || got.Mapping.Progress.Skipped != 1 {
		t.Errorf("got %+v with %+v", got.Lag, got.Mapping.Progress)
	}
}
