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
	if *program, err = build(dir, env...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return tests()
}

// Build builds the program for one test, and returns its path.
func Build(t *testing.T) string {
	t.Helper()
	program, err := build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// build starts from a hard link to bin/shardstream, or a copy. The go command keeps a current file, which
// saves seconds of linking. It replaces any other file, and does not write into it.
func build(dir string, env ...string) (program string, err error) {
	program = filepath.Join(dir, "shardstream")
	if mod, err := exec.Command("go", "env", "GOMOD").Output(); err == nil {
		if built := filepath.Join(filepath.Dir(string(mod)), "bin", "shardstream"); os.Link(built, program) != nil {
			_ = exec.Command("cp", built, program).Run()
		}
	}
	cmd := exec.Command("go", "build", fmt.Sprint("-cover=", measuresCoverage()), "-o", program, "shardstream/cmd/shardstream")
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building shardstream: %w\n%s", err, out)
	}
	return program, nil
}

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
