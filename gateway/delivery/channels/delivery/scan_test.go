package delivery

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/jsonscan"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/testkit"
)

func TestPartsOfRecords(t *testing.T) {
	for _, c := range []struct {
		format, data string
		want         []string
	}{
		{"JSON", `{"a":1}`, nil},
		{"JSON", "", nil},
		{"JSON", "{\"a\":1}\r\n\n{\"b\":\"}\"}\n", []string{`{"a":1}`, `{"b":"}"}`}},
		{"JSON", "{}[1]{\n \"a\": 1\n} 2", []string{"{}", "[1]", "{\n \"a\": 1\n}", "2"}},
		{"JSON", "{}\n{\"a\":\n{}\ntext\n", []string{"{}", `{"a":`, "{}", "text"}},
		{"JSON", "{broken\n{}\n {}", []string{"{broken", "{}", "{}"}},
		{"JSON", "{}\n{\n \"a\": [\n  1,\n  2\n ]\n", []string{"{}", "{\n \"a\": [\n  1,\n  2\n ]"}},
		{"JSON", "[\n{},\n{}\n", nil},
		{"JSON", "{\"a\": [\n{}\n", nil},
		{"JSON", `{},{}`, nil},
		{"JSON", `[1] INFO started`, nil},
		{"JSON", `{}}`, nil},
		{"JSON", pack.Aggregate("k={}", "k=1\n2", "k=", "k=text"), []string{"{}", "1", "2", "", "text"}},
		{"JSON", pack.Aggregate("k={}") + "x", nil},
		{"STRING", pack.Aggregate("k=1\n2", "k=b"), []string{"1\n2", "b"}},
		{"GSR_JSON", "{}{}", nil},
	} {
		var got []string
		if parts := partsOf(c.format, []byte(c.data)); parts != nil {
			for part := range parts {
				got = append(got, string(part))
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s %q: got %q, want %q", c.format, c.data, got, c.want)
		}
	}
}

// scan passes records to a sink that accepts JSON objects. It describes what was stored, with "START.INDEX" before
// each object of dead letters, which are "OFFSET/PART".
func scan(t *testing.T, plan *pb.ChannelRound, records ...Record) (stored string, _ *pb.ChannelTotals) {
	var steps []string
	s := Scanner{Format: "JSON", LetterSpan: 2, Totals: new(pb.ChannelTotals), Round: Round{Plan: plan}}
	s.Round.Read = func(context.Context, *pb.ChannelRange) iter.Seq2[Record, error] {
		return func(yield func(Record, error) bool) {
			for _, record := range records {
				yield(record, nil)
			}
		}
	}
	s.Add = func(data []byte) (*Problem, error) {
		if !jsonscan.Valid(data) || !jsonscan.IsObject(data) {
			return &Problem{}, nil
		}
		steps = append(steps, string(data))
		return nil, nil
	}
	s.DeadLetters = func(_ context.Context, r *pb.ChannelRange, index int, letters []DeadLetter) error {
		steps = append(steps, fmt.Sprintf("%d.%d", r.Start, index))
		for _, d := range letters {
			steps = append(steps, fmt.Sprintf("%d/%d", d.Offset, d.Part))
		}
		return nil
	}
	testkit.Must(t, s.Scan(t.Context(), &pb.ChannelRange{Start: 1, End: 6}))
	return strings.Join(steps, " "), s.Totals
}

func TestScannerCountsEachPartOnce_D1(t *testing.T) {
	whole := []Record{{Offset: 2, Data: []byte(`{"a":1} 1 2 3 {"b":2}`)}, {Offset: 3, Data: []byte("x")}}
	parts := []Record{{Offset: 2, Data: whole[0].Data, Parts: []uint32{2, 5}}}
	for _, c := range []struct {
		plan    *pb.ChannelRound
		records []Record
		want    string // with the records, dead letters, expired and retried
	}{
		{&pb.ChannelRound{KeyVersion: keys.FirstVersion}, whole, "1.0 2/0 3.0 3/0: 0 2 3 0"},
		{&pb.ChannelRound{KeyVersion: keys.Version}, whole, `{"a":1} 1.0 2/2 2/3 {"b":2} 1.1 2/4 3.0 3/0: 2 4 3 0`},
		{&pb.ChannelRound{KeyVersion: keys.Version, Redelivery: 1}, whole, `{"a":1} 1.0 2/2 2/3 {"b":2} 1.1 2/4 3.0 3/0: 2 4 0 2`},
		{&pb.ChannelRound{KeyVersion: keys.Version, Redelivery: 1}, parts, `{"b":2} 1.0 2/2: 1 1 0 2`},
	} {
		stored, n := scan(t, c.plan, c.records...)
		if got := fmt.Sprintf("%s: %d %d %d %d", stored, n.Records, n.DeadLetters, n.Expired, n.Retried); got != c.want {
			t.Errorf("%v:\n got %s\nwant %s", c.plan, got, c.want)
		}
	}
}
