package stream

import "testing"

func FuzzParseExactSequence(f *testing.F) {
	for _, s := range []SequenceNumber{StartSequence(0, 1e9), EndSequence(1<<31-1, maxCreated-1, 1<<36-1), ContinuationSequence(17, 1e9, 1<<50, 2e9)} {
		f.Add(s.String())
	}
	f.Add("49590338271490256608559692538361571095921575989136588899")
	f.Add("4959033827149025660855969253836157109592157598913658889:")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseSequence(text)
		want := err == nil && parsed.String() == text
		if got, ok := ParseExactSequence(text); ok != want || ok && got != parsed.SequenceNumber {
			t.Errorf("got %+v, %v; want %+v, %v", got, ok, parsed, want)
		}
	})
}
