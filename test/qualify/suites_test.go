package main

import (
	"slices"
	"testing"
)

func TestOmissions(t *testing.T) {
	const (
		pass    = "--- PASS: TestA (0.00s)\n"
		done    = "DONE 9 tests, 2 skipped in 1.2s\n"
		summary = done + "\nSkipped, and why:\n  run make test-outside ONLY=oracles\n      test/e2e/oracles.TestA\n"
		episode = "kill seed 1 3 faults 100 put: ok\n"
	)
	for _, c := range []struct {
		suite, output string
		passes        bool
	}{
		{"ci", summary + "make test\n  indented\n", true},
		{"ci", summary + "  needs root for network namespaces\n      test/faults/chaos.TestB\n", false},
		{"ci", summary + "  boto3 is missing (make test installs it, and needs python3 and node for that)\n", false},
		{"ci", done + "  ﹣ pages (0.1ms) # make test-long runs it\n", true},
		{"ci", done + "﹣ mocks (0.1ms) # needs a network with only loopback\n", false},
		{"ci", done + "ok 7 - mocks # SKIP needs a network with only loopback\n", false},
		{"ci", done + "=== 3 passed, 1 skipped in 9.10s ===\n", false},
		{"ci", done + "NOTE: test.race is skipped: needs a C compiler.\n", false},
		{"ci", "Stage lint passed in 9 s.\n", true},
		{"ci", "Stage test passed in 9 s.\n", false},
		{"repeats", "ℹ pass 9\n", true},
		{"bench", "| puts | 9 |\n", true},
		{"bench", "| puts | 9 |\nNOTE: this table is skipped: no FUSE.\n", false},
		{"rehearsal", pass + "--- SKIP: TestRehearsal (0.00s)\n", false},
		{"lake", pass + "    --- SKIP: TestBuckets/s3 (0.00s)\n", true},
		{"disasters", pass + "    --- SKIP: TestBuckets/s3 (0.00s)\n", false},
		{"disasters", pass + "NOTE: no minio: the backups go to a directory, and S3 is not tested.\n", false},
		{"clients", pass + "NOTE: flink could not be installed: 404\n", false},
		{"packages", "ok  \tshardstream/test/packaging/dist\t0.01s\n", false},
		{"mutants", pass + "testing: warning: no tests to run\n", false},
		{"chaos-two", episode, true},
		{"chaos-two", episode + "NOTE: the alerts are not checked: no promtool\n", false},
		{"chaos-two", episode + "upgrade is skipped: it needs --before\n", false},
		{"fuzz", "fuzz: elapsed: 1m0s, gathering baseline coverage: 3/9 completed\nPASS\n", false},
		{"fuzz", "fuzz: elapsed: 1m0s, execs: 60 (1/sec)\nPASS\n", true},
	} {
		s := suites()[slices.IndexFunc(suites(), named(c.suite))]
		if got := s.omission(c.output); (got == "") != c.passes {
			t.Errorf("%s: the omission is %q for:\n%s", c.suite, got, c.output)
		}
	}
}

func TestLeafTests(t *testing.T) {
	got, fingerprints := leafTests("=== RUN   TestA\n=== RUN   TestA/x\n=== ATTR  TestA/x fingerprint 12\n" +
		"=== RUN   TestA/y\n=== RUN   TestB\nok  \tp\t1s\n=== RUN   TestA\nok  \tq\t1s\n")
	if want := []string{"p TestA x", "p TestA y", "p TestB", "q TestA"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if fingerprints["p TestA x"] != "12" || fingerprints["p TestA y"] != "" {
		t.Errorf("got the fingerprints %q, want one for x", fingerprints)
	}
}
