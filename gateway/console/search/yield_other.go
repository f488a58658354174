//go:build !linux

package search

import "runtime"

func yield() { runtime.Gosched() }
