package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/proctest"
)

// An observation is what a program has made of one input.
type observation struct {
	kind, input string // the kind names the input's generator
	status      int
	stdout      string
	records     []string // stored or delivered
	stderr      string   // not compared, because messages may change
}

// A trial gives seeded inputs to one program, and collects the observations.
type trial struct {
	*site
	t       *testing.T
	random  *rand.Rand
	version string
	seen    []observation
}

// TestBehaviourOfReleases gives the same inputs to the program under test and to the last two releases.
func TestBehaviourOfReleases(t *testing.T) {
	binaries := releases(t)
	t.Parallel()
	seed := uint64(proctest.Count(t, "SHARDSTREAM_SEED", 1))
	var older, previous, current *trial
	var wg sync.WaitGroup
	start := func(name string, p program, result **trial) {
		wg.Go(func() { t.Run(name, func(t *testing.T) { *result = observe(t, p, seed) }) })
	}
	start("older", program(binaries[len(binaries)-2]), &older)
	start("previous", program(binaries[len(binaries)-1]), &previous)
	start("current", today, &current)
	wg.Wait()
	if t.Failed() {
		return
	}
	for _, release := range []*trial{older, previous} {
		breaks, unused := current.compareWith(release)
		for _, text := range breaks {
			t.Error(text)
		}
		for _, d := range unused {
			t.Errorf("%q does not differ from %s: remove it from permittedDifferences", d.kind, d.release)
		}
	}
	if previous.version != "1.1.0" {
		return
	}
	// The known breaks of 1.1.0 show that the inputs and the permitted differences hide too little to miss them.
	breaks, _ := previous.compareWith(older)
	for _, kind := range []string{responseMentionsError, totalWithNamedColumns, numberAgainstText} {
		i := slices.IndexFunc(breaks, func(text string) bool { return strings.HasPrefix(text, kind) })
		if i < 0 {
			t.Fatalf("the comparison of 1.1.0 with 1.0.0 misses %q", kind)
		}
		t.Logf("one of %d breaks in %d inputs: %s", len(breaks), len(older.seen), breaks[i])
	}
}

func observe(t *testing.T, p program, seed uint64) *trial {
	tr := &trial{site: newSite(t, p, features{}), t: t, random: rand.New(rand.NewPCG(seed, 0))}
	tr.version = regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(tr.run(t, "version")))
	functions := tr.serveFunctions()
	tr.start(t, p)
	tr.runCommandLines()
	tr.putFiles()
	tr.putDocuments()
	tr.searchDocuments()
	tr.runMappings(functions)
	must(t, tr.Terminate(t.Context()))
	return tr
}

// compareWith describes each result that differs from a release's without permission.
func (tr *trial) compareWith(release *trial) (breaks []string, unused []difference) {
	permitted := slices.DeleteFunc(slices.Clone(permittedDifferences), func(d difference) bool { return d.release != release.version })
	unused = slices.Clone(permitted)
	for i, got := range tr.seen {
		was := release.seen[i]
		if got.status == was.status && keepsOutput(was.stdout, got.stdout) && slices.Equal(got.records, was.records) {
			continue
		}
		applies := func(d difference) bool { return d.kind == got.kind && strings.Contains(got.stderr, d.warning) }
		unused = slices.DeleteFunc(unused, applies)
		if !slices.ContainsFunc(permitted, applies) {
			breaks = append(breaks, fmt.Sprintf("%s: %s\n%s: %s\n%s: %s", got.kind, got.input, release.version, was, tr.version, got))
		}
	}
	return breaks, unused
}

func (o observation) String() string {
	return fmt.Sprintf("status %d, stdout %.1500q, records %q, stderr %.300q", o.status, o.stdout, o.records, o.stderr)
}

// keepsOutput reports whether an output equals a release's. JSON objects may have more fields.
func keepsOutput(was, got string) bool {
	var old, current any
	return was == got || json.Unmarshal([]byte(was), &old) == nil && json.Unmarshal([]byte(got), &current) == nil && keepsJSON(old, current)
}

func keepsJSON(was, got any) bool {
	switch was := was.(type) {
	case m:
		object, ok := got.(m)
		for name, value := range was {
			ok = ok && keepsJSON(value, object[name])
		}
		return ok
	case []any:
		array, ok := got.([]any)
		return ok && slices.EqualFunc(was, array, keepsJSON)
	}
	return was == got
}

// changesWithEachRun matches what differs between two runs of one program: ids, times, sequence numbers and durations.
var changesWithEachRun = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}|\d{4}-\d\d-\d\d[T ][\d:.]+|\b(\d{13}|\d{56})\b|("tookMs": ?)\d+`)

// execute runs a command, which may fail.
func (tr *trial) execute(kind, stdin string, args ...string) observation {
	ctx, cancel := context.WithTimeout(tr.t.Context(), proctest.MaxWait)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := tr.program.command(ctx, tr.operator, args...)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = tr.Dir, strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		tr.t.Fatalf("%q: %v", args, err)
	}
	return observation{
		kind: kind, input: fmt.Sprintf("%q", args), status: cmd.ProcessState.ExitCode(),
		stdout: changesWithEachRun.ReplaceAllString(stdout.String(), "${2}0"), stderr: stderr.String(),
	}
}

func (tr *trial) pick(from ...string) string { return from[tr.random.IntN(len(from))] }

func (tr *trial) writeFile(name, content string) {
	must(tr.t, os.WriteFile(tr.path(name), []byte(content), 0o600))
}
