//go:build !linux

package search

import "runtime"

// yield lets other goroutines run.
func yield() { runtime.Gosched() }
