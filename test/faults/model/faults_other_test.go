//go:build !linux

package model

func (w *world) failReads(*stream) { w.note("omitted: it needs Linux") }

func (w *world) fillDisks(*stream) { w.note("omitted: it needs Linux") }
