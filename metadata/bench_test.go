package metadata

import (
	"fmt"
	"testing"
)

func BenchmarkApplyAmong10kStreams(b *testing.B) {
	w := newWorld(b, "a")
	for i := range 10_000 {
		w.must(create(fmt.Sprint("stream-", i), 1, "a"))
	}
	c := created("a", 1, w.refs(5000, "a")...)
	b.Run("Apply", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			w.s.Apply(1, c)
		}
	})
	b.Run("Diff", func(b *testing.B) {
		next, _ := w.s.Apply(1, c)
		for b.Loop() {
			Diff(w.s, next)
		}
	})
	b.Run("Create", func(b *testing.B) {
		one := create("new", 1, "a")
		for b.Loop() {
			w.s.Apply(1, one)
		}
	})
	b.Run("Register", func(b *testing.B) {
		one := register("a", "disk-a")
		for b.Loop() {
			w.s.Apply(1, one)
		}
	})
}
