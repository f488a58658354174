package jsonmatch

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestNumbersRoundAsStrconvDoes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 100_000 {
		text := make([]byte, random.IntN(20))
		for i := range text {
			text[i] = "0123456789."[random.IntN(11)]
		}
		want, err := strconv.ParseFloat(string(text), 64)
		if got, ok := parseNumber(text); ok != (err == nil) || got.value != want {
			t.Fatalf("%q is %v (%v), want %v (%v)", text, got.value, ok, want, err)
		}
	}
}
