// Package testkit has the small helpers that the tests of many packages need. It imports nothing of the product.
package testkit

import (
	"errors"
	"runtime"
	"time"
)

// T is what Must needs of testing.TB or rapid.TB.
type T interface {
	Helper()
	Fatal(...any)
}

// Must ends the test if there is an error.
func Must(t T, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// Allocated returns the bytes that the process allocates while f runs.
func Allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Eventually waits for a condition that is cheap to check. Its deadline only ends a test that hangs.
func Eventually(t T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting until " + what)
		}
	}
}
