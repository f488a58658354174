// Package proctest provides helpers for tests that run the shardstream program as a process.
package proctest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// MaxWait limits each wait. It is long, so that a slow machine does not fail a test.
const MaxWait = 5 * time.Minute

// Run builds the program in a temporary directory, stores its path in program and calls tests,
// usually m.Run. It returns the exit status for TestMain. env adds to the build's environment.
func Run(program *string, tests func() int, env ...string) int {
	dir, err := os.MkdirTemp("", "shardstream-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	*program = filepath.Join(dir, "shardstream")
	build := exec.Command("go", "build", "-o", *program, "shardstream/cmd/shardstream")
	build.Env = append(os.Environ(), env...)
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building shardstream: %v\n%s", err, out)
		return 1
	}
	return tests()
}

// Eventually calls check until it returns nil. After MaxWait it fails the test with the last error.
func Eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(MaxWait)
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %s: %v", MaxWait, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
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
