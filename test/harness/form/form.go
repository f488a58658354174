// Package form selects how much a test repeats. `make test` passes -short, and `make test-long` does not.
package form

import "testing"

// Size returns short with -short, and full without it. It is for the number of seeds, rounds or
// records. Both values must reach each check of the test.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}
