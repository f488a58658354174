// Package proctest provides helpers for tests that run the shardstream program as a process.
package proctest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// MaxWait limits each wait. It is long, so that a slow machine does not fail a test.
const MaxWait = 5 * time.Minute

// Eventually calls check until it returns nil. After MaxWait it fails the test with the last error.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(MaxWait)
	for {
		began := time.Now()
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %s: %v", MaxWait, err)
		}
		time.Sleep(Rest(20*time.Millisecond, began))
	}
}

// Rest returns the pause after a check that began at a time. It grows with the check's cost, or polls would
// take the processors from the work that they wait for.
func Rest(least time.Duration, began time.Time) time.Duration {
	return max(least, min(4*time.Since(began), time.Second))
}

// NextSecond waits until the next second has begun, and returns its start. Sequence numbers and trims tell records apart by
// their arrival times.
func NextSecond() time.Time {
	next := time.Now().Add(10 * time.Millisecond).Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(next) + 10*time.Millisecond)
	return next
}

// Count returns the positive integer in an environment variable. The default is otherwise.
func Count(t *testing.T, variable string, otherwise int) int {
	t.Helper()
	s := os.Getenv(variable)
	if s == "" {
		return otherwise
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("%s=%q", variable, s)
	}
	return n
}

// Patience returns how long a test waits for an outcome: SHARDSTREAM_PATIENCE in seconds, or else MaxWait.
func Patience(t *testing.T) time.Duration {
	return time.Duration(Count(t, "SHARDSTREAM_PATIENCE", int(MaxWait.Seconds()))) * time.Second
}

// Seed logs and returns a seed: SHARDSTREAM_SEED if set, or else a random number.
func Seed(t *testing.T) uint64 {
	t.Helper()
	seed := rand.Uint64()
	if s := os.Getenv("SHARDSTREAM_SEED"); s != "" {
		if _, err := fmt.Sscan(s, &seed); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("SHARDSTREAM_SEED=%d", seed)
	return seed
}
