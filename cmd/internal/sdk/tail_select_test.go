package sdk

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/values"
)

func wantLines(t *testing.T, got []string, want string) {
	t.Helper()
	if strings.Join(got, " ") != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}

// TestLast compares --last with the end of random streams that have bursts, pauses, splits and merges.
func TestLast(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			r, at := rand.New(rand.NewPCG(seed, 0)), time.Now()
			pick := func(from ...int) int { return from[r.IntN(len(from))] }
			f := newReadableStream(pick(1, 2, 3), at)
			var all []storedRecord
			for range r.IntN(8) {
				if r.IntN(2) == 0 {
					f.reshard(r.IntN(len(f.shards)), r.IntN(2) == 0, at)
				}
				gap := time.Duration(pick(1, 1, 50, 5000)) * time.Millisecond
				for range pick(1, 5, 150) {
					at = at.Add(gap)
					all = append(all, storedRecord{strconv.Itoa(r.IntN(12)), strconv.Itoa(len(all)), at})
					f.put(all[len(all)-1].key, all[len(all)-1].data, at)
				}
				at = at.Add(time.Duration(pick(0, 1, 86_400)) * time.Second)
			}
			f.skew = time.Duration(pick(0, -3600, 3600)) * time.Second
			time.Sleep(time.Until(at) - f.skew + time.Second)

			tail := &Tail{Last: pick(1, 3, 40, 1000), NoFollow: true}
			tail.Key = []string{"", "", "7", "1*"}[r.IntN(4)]
			if len(all) > 0 && r.IntN(3) == 0 {
				i := r.IntN(len(all))
				tail.From, tail.Until = values.StreamPosition{At: all[r.IntN(i+1)].at}, all[i].at
			}
			var want []string
			for _, s := range all {
				hasKey := tail.Key == "" || s.key == tail.Key || tail.Key == "1*" && s.key[0] == '1'
				if hasKey && !s.at.Before(tail.From.At) && (tail.Until.IsZero() || !s.at.After(tail.Until)) {
					want = append(want, s.data)
				}
			}
			if got, _ := f.run(t, tail); !slices.Equal(got, want[max(0, len(want)-tail.Last):]) {
				t.Errorf("seed %d: the last %d of %v are not %v", seed, tail.Last, want, got)
			}
		})
	}
}

func TestLastReadsLittle(t *testing.T) {
	for name, stride := range map[string]time.Duration{"Shardstream": 0, "AWS": 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f := newReadableStream(1, time.Now().Add(-365*24*time.Hour))
			for i := range 100_000 { // a load in batches of 500, which has ended a day ago
				f.put("k", strconv.Itoa(i), time.Now().Add(time.Duration(i/500)*7*time.Millisecond))
			}
			time.Sleep(24 * time.Hour)
			f.stride = stride
			got, _ := f.run(t, &Tail{Last: 2, NoFollow: true})
			wantLines(t, got, "99998 99999")
			if f.served > 2000 || stride == 0 && f.calls > 100 || f.calls > 1500 {
				t.Errorf("%s: %d calls returned %d records", name, f.calls, f.served)
			}
		})
	}
}

// A parent's clock was ahead, and its last records share their millisecond.
func TestLastKeepsTheOrderOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		f := newReadableStream(1, now.Add(-time.Hour))
		for _, data := range []string{"a", "b", "c"} {
			f.put("k", data, now.Add(-time.Minute))
		}
		f.reshard(0, false, now.Add(-2*time.Minute))
		f.put("k", "d", now.Add(-90*time.Second))
		got, _ := f.run(t, &Tail{Last: 3, NoFollow: true})
		wantLines(t, got, "b c d")
	})
}

func TestLastThenFollowsUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		f := newReadableStream(4, began.Add(-time.Hour)) // three shards stay idle
		for _, data := range []string{"a", "b", "c"} {
			f.put("k", data, began.Add(-time.Minute))
		}
		go func() {
			time.Sleep(10 * time.Second)
			f.put("k", "d", time.Now())
			for n := range 4 {
				f.reshard(n, false, time.Now())
			}
			f.put("k", "e", began.Add(time.Minute))
			f.put("k", "late", began.Add(time.Minute+time.Millisecond))
		}()
		got, _ := f.run(t, &Tail{Last: 2, Selection: Selection{Until: began.Add(time.Minute)}})
		wantLines(t, got, "b c d e")
		if took := time.Since(began); took < time.Minute || took > time.Minute+2*time.Second {
			t.Errorf("the tail ended after %v", took)
		}
	})
}

func TestLastOfABusyShardLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, puts := newReadableStream(1, time.Now().Add(-time.Hour)), 0
		f.before = func() {
			time.Sleep(time.Millisecond)
			for range 20 {
				f.put("k", strconv.Itoa(puts), time.Now())
				puts++
			}
		}
		got, _ := f.run(t, &Tail{Last: 3, Count: 50})
		first, _ := strconv.Atoi(got[0])
		if first < 17 || got[len(got)-1] != strconv.Itoa(first+49) {
			t.Errorf("printed %v", got)
		}
	})
}

func TestTailSelectsShards(t *testing.T) {
	// The hash of "a" is in the lower half, and that of "b" in the upper half.
	build := func() (f *readableStream, second string) {
		at := time.Now().Add(-time.Minute)
		f = newReadableStream(2, at)
		f.put("a", "a0", at)
		second = f.put("a", "a1", at)
		f.put("b", "b0", at)
		f.reshard(0, true, at) // 0 and 1 become 2
		f.put("a", "a2", at)
		f.reshard(2, false, at) // 2 becomes 3 and 4
		f.put("a", "a3", at)
		f.put("b", "b1", at)
		return f, second
	}
	for name, c := range map[string]struct {
		Selection
		fromSequence bool
		want, read   string
	}{
		"key":      {Selection: Selection{Key: "a"}, want: "a0 a1 a2 a3", read: "01234"},
		"prefix":   {Selection: Selection{Key: "b*"}, want: "b0 b1", read: "01234"},
		"shards":   {Selection: Selection{Shards: []uint32{4, 0}}, want: "a0 a1 b1", read: "04"},
		"sequence": {Selection: Selection{Key: "a"}, fromSequence: true, want: "a1 a2 a3", read: "0234"},
	} {
		t.Run(name, func(t *testing.T) {
			f, second := build()
			tail := &Tail{From: TrimHorizon, NoFollow: true, Selection: c.Selection}
			if c.fromSequence {
				tail.From = values.StreamPosition{Sequence: second}
			}
			got, _ := f.run(t, tail)
			wantLines(t, got, c.want)
			read := ""
			for n := range f.shards {
				if f.read[n] {
					read += fmt.Sprint(n)
				}
			}
			if read != c.read {
				t.Errorf("read the shards %s, want %s", read, c.read)
			}
		})
	}
	f, _ := build()
	if got, log := f.run(t, &Tail{Selection: Selection{Shards: []uint32{1}}}); len(got) > 0 || !strings.Contains(log, "has closed") {
		t.Errorf("a closed shard: printed %q and logged %q", got, log)
	}
}

func TestPrinterEscapesOnlyOnATerminal(t *testing.T) {
	const data = "é\x1b]0;title\a\n\x7f\u009b\u202e"
	print := func(asJSON, terminal bool) string {
		var out strings.Builder
		p := printer{Writer: bufio.NewWriter(&out), json: asJSON, terminal: terminal}
		if err := p.print(record{key: data, data: []byte(data)}); err != nil || p.Flush() != nil {
			t.Fatal(err)
		}
		return strings.TrimSuffix(out.String(), "\n")
	}
	if pipe, terminal := print(false, false), print(false, true); pipe != data || terminal != `é\x1b]0;title\a\n\x7f\u009b\u202e` {
		t.Errorf("a pipe gets %q, and a terminal %q", pipe, terminal)
	}
	var j jsonRecord
	line := print(true, true)
	if err := json.Unmarshal([]byte(line), &j); err != nil || *j.Data != data || j.PartitionKey != data || strings.ContainsAny(line, data[2:3]+"\x7f\u009b\u202e") {
		t.Errorf("JSON on a terminal: %q, %v", line, err)
	}
}
