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
			`3 active, 2 ended, ["pause" "kill"] throttle`,
			`1 active, 4 ended, ["pause" "kill" ""] `,
		} {
			time.Sleep(40 * time.Second)
			s.mu.Lock() // also guards applied
			got := fmt.Sprintf("%d active, %d ended, %q %s", len(s.active), len(s.ended), applied, s.OfStream("s").Pick(0.4, Throttle, InternalError))
			s.mu.Unlock()
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestSetKeepsTheCountsOfTheFaultsThatEndedLast(t *testing.T) {
	s := NewSet(Nodes{}, slog.New(slog.DiscardHandler))
	for range maxEnded + 2 {
		if _, err := s.Add(Spec{Kind: Throttle, Stream: "s", Rate: 1}); err != nil {
			t.Fatal(err)
		}
		s.OfStream("s").Strike(Throttle)
	}
	if ended := s.Status().Ended; len(ended) != maxEnded || ended[0].ID != 2 || ended[0].Calls != 1 {
		t.Errorf("%d faults have ended, the first is %+v", len(ended), ended[0])
	}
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
		{Kind: Throttle, Stream: "s", Rate: 1, Table: "app"},
		{Kind: Latency, Stream: "s", Rate: 1},
		{Kind: LeaseErrors, Stream: "app", Rate: 1},
		{Kind: LeaseErrors, Table: "app"},
	} {
		if spec.validate([]string{"n"}) == nil {
			t.Errorf("%#v is valid", spec)
		}
	}
}
