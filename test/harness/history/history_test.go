package history

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// TestCheckFindsEachViolation checks one history against several lists of reads, each with
// one fault.
func TestCheckFindsEachViolation(t *testing.T) {
	at := func(n string) Place { return Place{"shard-0", n} }
	newHistory := func() *History {
		h := New()
		for i, value := range []string{"a1", "a2", "a3"} {
			h.Attempt("a", value)
			h.Acknowledged(value, at([]string{"10", "20", "30"}[i]))
		}
		h.Attempt("a", "unknown")
		h.Attempt("a", "refused")
		h.Refused("refused")
		h.Attempt("a", "twice") // the answer to this attempt is lost
		h.Attempt("a", "twice")
		h.Acknowledged("twice", at("60"))
		return h
	}
	rec := func(n, key, value string) Read { return Read{at(n), key, value} }
	good := []Read{rec("10", "a", "a1"), rec("20", "a", "a2"), rec("30", "a", "a3")}
	with := func(more ...Read) []Read { return append(append([]Read(nil), good...), more...) }
	for _, c := range []struct {
		name  string
		reads []Read
		want  string // "" for none
	}{
		{"all there", with(rec("60", "a", "twice")), ""},
		{"unknown stored", with(rec("40", "a", "unknown"), rec("60", "a", "twice")), ""},
		{"both attempts stored", with(rec("50", "a", "twice"), rec("60", "a", "twice")), ""},
		{"lost", with()[1:], `"a1" was acknowledged`},
		{"lost at the end", with(), `"twice" was acknowledged`},
		{"other place", with(rec("61", "a", "twice")), `acknowledged at shard-0 60`},
		{"other shard", with(Read{Place{"shard-1", "60"}, "a", "twice"}), `acknowledged at shard-0 60`},
		{"child before parent", append([]Read{{Place{"shard-1", "40"}, "a", "unknown"}}, good...), `put later`},
		{"stored again", with(rec("40", "a", "a3"), rec("60", "a", "twice")), `attempted 1 times and is there 2 times`},
		{"refused but stored", with(rec("40", "a", "refused"), rec("60", "a", "twice")), `attempted 0 times`},
		{"never put", with(rec("60", "a", "twice"), rec("70", "a", "unknown value")), `never put`},
		{"other key", with(rec("60", "b", "twice")), `read under "b"`},
		{"out of order", []Read{rec("5", "a", "a2"), rec("10", "a", "a1"), rec("30", "a", "a3"), rec("60", "a", "twice")}, `put later`},
		{"numbers fall", []Read{good[0], good[2], good[1], rec("60", "a", "twice")}, `sequence number 20 is read after 30`},
		{"longer is greater", with(rec("60", "a", "twice"), rec("100", "a", "unknown")), `put later`},
	} {
		violations := newHistory().Check(c.reads)
		got := strings.Join(violations, "\n")
		if c.want == "" && got != "" || c.want != "" && !strings.Contains(got, c.want) {
			t.Errorf("%s: violations %q, want %q", c.name, got, c.want)
		}
	}
}

// TestCoverOnce checks that CoverOnce finds gaps and overlaps.
func TestCoverOnce(t *testing.T) {
	const end = "340282366920938463463374607431768211455"
	shard := func(id, first, last string) types.Shard {
		return types.Shard{ShardId: &id, HashKeyRange: &types.HashKeyRange{StartingHashKey: &first, EndingHashKey: &last}}
	}
	for name, tt := range map[string]struct {
		shards []types.Shard
		want   string
	}{
		"whole, unsorted": {[]types.Shard{shard("b", "8", end), shard("a", "0", "7")}, ""},
		"none":            {nil, "nothing covers 0"},
		"no begin":        {[]types.Shard{shard("a", "1", end)}, "a begins at 1, not 0"},
		"no end":          {[]types.Shard{shard("a", "0", end[:len(end)-1]+"4")}, "nothing covers " + end},
		"a hole":          {[]types.Shard{shard("a", "0", "7"), shard("b", "9", end)}, "b begins at 9, not 8"},
		"shared":          {[]types.Shard{shard("a", "0", "8"), shard("b", "8", end)}, "b begins at 8, not 9"},
		"twice":           {[]types.Shard{shard("a", "0", end), shard("b", "0", end)}, "b begins at 0, not 3402"},
		"parent and half": {[]types.Shard{shard("a", "0", end), shard("b", "8", end)}, "b begins at 8, not 3402"},
	} {
		if got := CoverOnce(tt.shards); !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q, not %q", name, got, tt.want)
		}
	}
}
