package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/testkit"
)

// enterRoot changes to the repository's root, and hides the settings of a make that runs this test.
func enterRoot(t *testing.T) {
	t.Chdir("../..")
	for _, name := range []string{"MAKEFLAGS", "MAKELEVEL", "QUICK"} {
		t.Setenv(name, "")
	}
	// The test cache notices changes only in the files that this process itself looks at.
	for file := range strings.FieldsSeq(shell(t, "make list-MAKEFILE_LIST") + " .ci/run") {
		_, err := os.Stat(file)
		testkit.Must(t, err)
	}
}

func suites() []suite { return qualifier{gate: gate(), rotation: rotation()}.suites() }

func stepsOf(t *testing.T, name string) []string {
	t.Helper()
	s := suites()[slices.IndexFunc(suites(), named(name))]
	steps, _ := s.steps(shell(t, s.list))
	return steps
}

func TestEveryPartIsInASuite(t *testing.T) {
	enterRoot(t)
	var covered []string
	for _, s := range suites() {
		m := regexp.MustCompile(` (bench|test-long|test-outside)(?: ONLY=|\.)(\S+)`).FindStringSubmatch(s.command)
		if m == nil {
			continue
		}
		names := m[2:]
		if m[2] == "$1" {
			names = stepsOf(t, s.name)
		}
		for _, name := range names {
			covered = append(covered, m[1]+"."+name)
		}
	}
	parts, _ := matches(`^((?:bench|test-long|test-outside)\..*)`)(shell(t, "make list-PARTS"))
	for _, part := range parts {
		if !slices.Contains(covered, part) {
			t.Errorf("no suite runs %s: add it to rotation.go", part)
		}
	}
	for _, part := range covered {
		if !slices.Contains(parts, part) {
			t.Errorf("a suite runs %s, which does not exist", part)
		}
	}
}

func TestLimitsFitTheirRuns(t *testing.T) {
	for _, s := range suites() {
		if s.limit <= 0 {
			t.Errorf("the suite %s has no time limit", s.name)
		}
	}
	for _, s := range rotation() {
		var total time.Duration
		for _, member := range s.suites {
			total += member.limit
		}
		if total > 330*time.Minute {
			t.Errorf("the slice %s may take %s, but the workflow ends after six hours, including its setup", s.name, total)
		}
	}
}

func TestEveryBenchmarkHasAShortRun(t *testing.T) {
	enterRoot(t)
	for _, part := range stepsOf(t, "bench") {
		dryRun := "make --dry-run --always-make GO=true bench." + part
		if part != "fixture" && shell(t, dryRun) == shell(t, dryRun+" QUICK=1") { // fixture is short anyway
			t.Errorf("bench.%s ignores QUICK=1", part)
		}
	}
}

func TestListingsFindTheirSteps(t *testing.T) {
	enterRoot(t)
	for name, want := range map[string]string{
		"gate-simulation": "TestSchedulesWithTwo", "gate-clients": "TestKPL",
		"ci": "site test", "repeats": "console releases", "rehearsal": "1 2 3", "links": "RaiseNoFalseAlarm",
		"soak": "broker test/e2e test/cluster/failback", "simulations": "test/faults/sim test/faults/model/sites",
		"clients": "TestKCL TestPromotionWithDefaults",
	} {
		steps := stepsOf(t, name)
		for step := range strings.FieldsSeq(want) {
			if !slices.Contains(steps, step) {
				t.Errorf("%s lacks the step %s: %q", name, step, steps)
			}
		}
	}
}
