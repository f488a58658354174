// Package form lets each test choose when it runs, and how much it repeats. There are three forms:
//
//	go test -short              the quick tests, and the smoke tests, whose names begin with TestSmoke
//	go test                     also the slow tests, with few seeds and rounds
//	SHARDSTREAM_LONG=1 go test  all seeds, rounds and sizes
//
// `make test-slow` finds its packages by their calls of the functions whose names begin with Slow.
package form

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

const smokePrefix = "TestSmoke"

// Long reports whether the long form runs.
func Long() bool { return os.Getenv("SHARDSTREAM_LONG") != "" }

// Size returns a number of seeds, rounds or records. Both values must reach each check of the test.
func Size[T any](usual, long T) T {
	if Long() {
		return long
	}
	return usual
}

// Slow skips a test with -short. It exempts the smoke tests, so that a shared fixture can call it.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() && !strings.HasPrefix(t.Name(), smokePrefix) {
		t.Skip("make test-slow runs it")
	}
}

// LongOnly skips a test unless the long form runs.
func LongOnly(t testing.TB) {
	t.Helper()
	if !Long() {
		t.Skip("make test-long runs it")
	}
}

// Alone skips a test that needs the machine for itself, unless this part of a make target runs it.
func Alone(t testing.TB, target, part string) {
	t.Helper()
	if name := target + "." + part; os.Getenv("SHARDSTREAM_PART") != name {
		t.Skipf("make %s ONLY=%s runs it, and so does SHARDSTREAM_PART=%s", target, part, name)
	}
}

// SlowSuite is for the TestMain of a package whose tests are all slow. With -short it ends the process, unless -run selects tests.
func SlowSuite() {
	if omitsSlowTests() {
		os.Exit(0)
	}
}

// SlowSuiteWithSmokeTests is like SlowSuite, but the smoke tests still run.
func SlowSuiteWithSmokeTests() {
	if omitsSlowTests() {
		setFlag("test.run", "^"+smokePrefix)
	}
}

// Parallel is for the TestMain of a package whose tests mostly wait. It runs at least n at once, unless -parallel is given.
func Parallel(n int) {
	if !isGiven("test.parallel") {
		setFlag("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0))))
	}
}

func omitsSlowTests() bool { return !isGiven("test.run") && testing.Short() }

func isGiven(name string) (given bool) {
	flag.Parse()
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	return given
}

func setFlag(name, value string) {
	if err := flag.Set(name, value); err != nil {
		panic(err) // package testing defines the flag
	}
}
