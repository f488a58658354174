package test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// runMake runs make with `true` in place of Go, and without the settings of a make that runs this test.
func runMake(t *testing.T, args string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "make", strings.Fields("-C .. --no-print-directory GO=true MICROMAMBA=true "+args)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// releasedTargets has each target of a release, with a piece of the commands that it must run. Never remove one.
const releasedTargets = `help:awk run:dev build:bin/shardstream install:755 uninstall:rm dist:goreleaser clean:rm format:gofumpt
	fuzz:-fuzztime wheel:hatchling npm-package:pack clients:requirements.txt race-note:NOTE console:build proto:buf docs:commands.md
	manifests:render.sh screenshots:screenshots.mjs release-lists:TestWriteList lint:staticcheck lint-python:ruff lint-npm:deploy/npm
	check-console:gzip licences:licences.sh vuln:vuln.sh test-model:kinesisgen test:./test/e2e test-unit:-race test-e2e:./test/e2e
	test-conformance:./test/conformance test-cluster:./test/cluster test-combinations:./test/model test-console:all.mjs
	test-compat:TestListOfPreviousRelease test-packages:./test/recipes test-python:pytest test-npm:deploy/npm test-portable:-tags=portable
	test-releases:TestDataOfReleases test-upgrade:TestTwoReleases test-long:KILL_ROUNDS=100 test-soak:./test/sim test-floods:TestFloods
	test-disasters:TestDisasters test-chaos:--hours test-saboteurs:--saboteurs test-clients:./test/realclients test-clients:TestJava
	test-oracles:./test/oracles test-lake:TestLake test-kubernetes:test/kubernetes test-statefulset:test/kubernetes
	test-dist:./test/dist test-junit:TestJava bench:bench.sh bench-compare:bench/compare bench-growth:bench/growth
	bench-queues:bench/queues bench-leases:-leases bench-failover:SHARDSTREAM_SECONDS bench-search:TestMeasureSearch
	bench-console:cost.mjs bench-lake:TestMeasureLake bench-fixture:--moto`

func TestMakeKeepsTheTargetsOfReleases(t *testing.T) {
	const withAllTools = " NPM=npm PYTHON=python3 SHARDSTREAM_BROWSER=chromium RACE=-race UNKNOWN="
	for pair := range strings.FieldsSeq(releasedTargets) {
		target, want, _ := strings.Cut(pair, ":")
		if out, err := runMake(t, "--dry-run --always-make "+target+withAllTools); err != nil || !strings.Contains(out, want) {
			t.Errorf("make %s does not run %q: %v\n%s", target, want, err, out)
		}
	}
}

func TestMakeExplainsItself(t *testing.T) {
	if out, err := runMake(t, "help"); err != nil || strings.Count(out, "  make ") > 20 || !strings.Contains(out, "make test-quick") {
		t.Errorf("want at most 20 targets: %v\n%s", err, out)
	}
	for _, c := range []struct {
		args, want string
		fails      bool
	}{
		{"test ONLY=help", "ONLY=e2e", false},
		{"bench ONLY=search,queue", "ONLY=queues", true},
		{"test ONLY=console NPM=", "Skipped, and why:\n  needs node and Chromium", false},
		{"test ONLY=console NPM= CI=1", "needs node and Chromium", true},
		{"test ONLY=console NPM= CI=1", "0 passed, 1 failed", true},
		{"test ONLY=race RACE= CI=1", "needs a C compiler", true},
	} {
		if out, err := runMake(t, c.args); (err != nil) != c.fails || !strings.Contains(out, c.want) {
			t.Errorf("make %s: %v, want %q in:\n%s", c.args, err, c.want, out)
		}
	}
}

func TestMakeTestNamesWhatItOmits(t *testing.T) {
	const note = "\n`make test-slow` runs what `make test` omits:\n"
	for args, want := range map[string]bool{"test TEST_GOALS=test.console NPM=": true, "test ONLY=console NPM=": false} {
		if out, err := runMake(t, args); err != nil || strings.Contains(out, note) != want {
			t.Errorf("make %s: %v, want the note: %t\n%s", args, err, want, out)
		}
	}
}

func TestSummaryListsOnlyMissingTools(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "awk", "-v", "status=0", "-f", "../tools/make/skipped.awk")
	cmd.Stdin = strings.NewReader(`{"Action":"pass","Package":"shardstream/a","Test":"TestGood"}
{"Action":"output","Package":"shardstream/a","Test":"TestLong","Output":"    a_test.go:1: set SHARDSTREAM_LONG=1\n"}
{"Action":"skip","Package":"shardstream/a","Test":"TestLong"}
{"Action":"output","Package":"shardstream/a","Test":"TestShell","Output":"    a_test.go:2: needs fish\n"}
{"Action":"skip","Package":"shardstream/a","Test":"TestShell"}
{"Action":"pass","Package":"shardstream/a"}
`)
	const want = "\nSkipped, and why:\n  needs fish\n      a.TestShell\n\n1 passed, 0 failed, 2 skipped\n"
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
		t.Errorf("%v: got %q, want %q", err, out, want)
	}
}
