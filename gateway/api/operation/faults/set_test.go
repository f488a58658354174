package faults

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestFaultsReplaceEachOtherAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var applied []Kind
		s := NewSet(Nodes{[]string{"n"}, func(spec Spec) error {
			applied = append(applied, spec.Kind)
			return nil
		}}, slog.New(slog.DiscardHandler))
		go s.Run(t.Context())
		for _, spec := range []Spec{
			{Kind: Pause, Node: "n", DurationMs: new(int64(1000))},
			{Kind: Kill, Node: "n"},
			{Kind: Throttle, Stream: "s", Rate: 1},
			{Kind: Throttle, Stream: "s", Rate: 0.5},
			{Kind: InternalError, Stream: "s", Rate: 0.1, DurationMs: new(int64(0))},
		} {
			if _, err := s.Add(spec); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range []string{
			`3 ["pause" "kill"] map[internal-error:0.1 throttle:0.5]`,
			`1 ["pause" "kill" ""] map[internal-error:0.1]`,
		} {
			time.Sleep(40 * time.Second)
			s.mu.Lock() // also guards applied
			got := fmt.Sprintf("%d %q %v", len(s.active), applied, s.OfStream("s"))
			s.mu.Unlock()
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestInvalidFaults(t *testing.T) {
	for _, spec := range []Spec{
		{Kind: "burn", Node: "n"},
		{Kind: Kill, Node: "gateway"},
		{Kind: Kill, Node: "n", DurationMs: new(int64(-1))},
		{Kind: Slow, Node: "n"},
		{Kind: Throttle, Rate: 1},
		{Kind: Throttle, Stream: "s", Rate: 20},
		{Kind: Throttle, Stream: "s", Rate: 1, Node: "n"},
	} {
		if spec.validate([]string{"n"}) == nil {
			t.Errorf("%#v is valid", spec)
		}
	}
}
