package chaos

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"
	"time"

	"shardstream/gateway/api/operation/faults"
)

var threeNodes = []string{"a", "b", "c"}

// Users keep the seeds that have broken their applications.
func TestSeedKeepsItsSchedule(t *testing.T) {
	steps := Plan(7, time.Minute, "s", threeNodes)
	got, _ := json.Marshal(steps[:3])
	want := `[{"atMs":0,"kind":"latency","stream":"s","rate":0.23,"delayMs":650,"durationMs":5000},` +
		`{"atMs":3750,"kind":"slow","node":"a","delayMs":105,"durationMs":7500},` +
		`{"atMs":5000,"kind":"throttle","stream":"s","rate":0.21,"durationMs":15000}]`
	if string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if reflect.DeepEqual(steps, Plan(8, time.Minute, "s", threeNodes)) {
		t.Error("two seeds have the same schedule")
	}
	withoutNodes := slices.DeleteFunc(steps, func(s Step) bool { return s.Node != "" })
	if !reflect.DeepEqual(withoutNodes, Plan(7, time.Minute, "s", nil)) {
		t.Error("the nodes change the other steps")
	}
}

func TestEachRoundHasEveryKindAndBreaksOneNodeAtATime(t *testing.T) {
	for length, rounds := range map[time.Duration]int{time.Second: 1, time.Minute: 1, 61 * time.Second: 2, time.Hour: 60} {
		for seed := range uint32(20) {
			count, nodesWorkAtMs := make(map[faults.Kind]int), int64(0)
			for _, s := range Plan(seed, length, "s", threeNodes) {
				count[s.Kind]++
				if count[Merge] > count[Split] {
					t.Fatalf("seed %d: a merge precedes its split", seed)
				}
				if s.isReshard() {
					continue
				}
				endMs := s.AtMs + *s.DurationMs
				lacksDelay := s.Kind == faults.Latency && s.DelayMs == 0
				if *s.DurationMs == 0 || endMs > length.Milliseconds() || lacksDelay {
					t.Fatalf("seed %d for %v: %+v lasts %d ms", seed, length, s, *s.DurationMs)
				}
				if s.Node == "" {
					continue
				}
				if s.AtMs <= nodesWorkAtMs {
					t.Fatalf("seed %d: %+v overlaps another node fault", seed, s)
				}
				nodesWorkAtMs = endMs
			}
			for kind, n := range count {
				if n != rounds || len(count) != 14 {
					t.Fatalf("seed %d for %v: %s occurs %d times among %d kinds", seed, length, kind, n, len(count))
				}
			}
		}
	}
}
