package quota

import (
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

func parse(t *testing.T, text string) (Tenants, error) {
	t.Helper()
	var entries []Entry
	if err := yaml.Unmarshal([]byte("["+text+"]"), &entries); err != nil {
		t.Fatal(err)
	}
	return Parse(entries)
}

func TestOwner(t *testing.T) {
	ts, err := parse(t, `{name: a, streams: [a-*, x], quotas: {stored-bytes: 2 TiB, shards: 3}}, {name: b, streams: [a, xy*]}`)
	if err != nil || ts.ByName["a"].Limits != [Kinds]int64{Shards: 3, StoredBytes: 2 << 40} {
		t.Fatal(ts, err)
	}
	for name, want := range map[string]string{"A": "", "a": "b", "a-": "a", "a-z": "a", "ab": "", "x": "a", "xa": "", "xyz": "b", "z": ""} {
		if got := ts.Owner(name); got != ts.ByName[want] {
			t.Errorf("%s belongs to %v, want %q", name, got, want)
		}
	}
}

func TestSizesTakeAllUnits(t *testing.T) {
	for size, want := range map[string]int64{"500GB": 500e9, "500Gi": 500 << 30, "1.5GiB": 3 << 29, "1e6": 1e6} {
		if ts, err := parse(t, "{name: a, streams: [a], quotas: {stored-bytes: "+size+"}}"); err != nil || ts.ByName["a"].Limits[StoredBytes] != want {
			t.Errorf("%s: %v, %v", size, ts, err)
		}
	}
}

func TestMistakes(t *testing.T) {
	for _, c := range [][2]string{
		{`{}`, "name must be"},
		{`{name: a}, {name: a}`, "occurs twice"},
		{`{name: a, streams: [a*b]}`, "followed by *"},
		{`{name: a, streams: [ab]}, {name: b, streams: [a*]}`, "must not overlap"},
		{`{name: a, streams: [a, a*]}`, "must not overlap"},
		{`{name: a, quotas: {shard: 1}}`, "is unknown"},
		{`{name: a, quotas: {shards: 1}}`, "needs a list"},
		{`{name: a, quotas: {requests-per-second: 0}}`, "leave it out"},
		{`{name: a, quotas: {requests-per-second: 1KiB}}`, "a number"},
		{`{name: a, quotas: {read-bytes-per-second: 2GiB}}`, "at most 1GiB"},
		{`{name: a, streams: [a], quotas: {stored-bytes: 9999999TiB}}`, "a positive size"},
		{`{name: a, streams: [a], quotas: {retention-hours: 23}}`, "at least 24"},
	} {
		if _, err := parse(t, c[0]); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: %v, want %q", c[0], err, c[1])
		}
	}
}

func TestLimiterKeepsItsRateForAnySize(t *testing.T) {
	for _, size := range []int64{1, 7, 100, 1000} {
		var l Limiter
		passed := int64(0)
		for now := time.Duration(0); now <= time.Minute; now += time.Millisecond {
			if l.Take(100, now, size) == 0 {
				passed += size
			}
		}
		if passed < 6100 || passed >= 6100+size {
			t.Errorf("%d passed in pieces of %d, want 100 for each second and for the burst", passed, size)
		}
		if l.Take(1, time.Minute, 1) != 0 {
			t.Error("a new rate has the debt of the previous rate")
		}
	}
}
