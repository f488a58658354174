package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/version"
	"math/rand/v2"
	"os"
	"path/filepath"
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
	records     []string // stored or delivered, or other effects
	stderr      string   // not compared, because messages may change
}

// A scenario gives the same inputs to the program under test, and to all releases since one version.
type scenario struct {
	name, since string
	run         func(*trial)
}

var scenarios = []scenario{
	{"inputs", "1.0.0", (*trial).runInputs},
	{"terminal", "1.1.0", (*trial).runOnTerminals},
	{"memory", "1.1.0", (*trial).runWithMemoryLimit},
	{"credentials", "1.1.0", (*trial).callRoutesWithOldKeys},
	{"unfinished", "1.1.0", (*trial).continueUnfinishedWork},
	{"limits", "1.2.0", (*trial).relaxSizeLimit},
	{"sites", "1.2.0", (*trial).drillHandMadeSite},
	{"rolling-from-1.1.0", "1.1.0", func(tr *trial) { tr.checkRollingUpgrade(upgradeWithoutHold) }},
	{"rolling-from-1.3.0", "1.3.0", func(tr *trial) { tr.checkRollingUpgrade("upgrade: from 1.3.0, without a hold") }},
}

// A trial runs one scenario with one program, and collects the observations.
type trial struct {
	*site
	t        *testing.T
	random   *rand.Rand
	version  string
	oldest   program   // the oldest release in the scenario
	released []program // all releases in the scenario
	seen     []observation
}

// TestBehaviourOfReleases compares the program under test with the releases in each scenario.
func TestBehaviourOfReleases(t *testing.T) {
	binaries := releases(t)
	t.Parallel()
	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			if sc.name != "memory" { // beside all other scenarios, its clients can run into timeouts
				t.Parallel()
			}
			trials := sc.observe(t, append(sc.releases(t, binaries), today))
			released, current := trials[:len(trials)-1], trials[len(trials)-1]
			for i, release := range released {
				breaks, unused := current.compareWith(release)
				for _, text := range breaks {
					t.Error(text)
				}
				for _, d := range unused {
					t.Errorf("%q does not differ from %s: remove it from permittedDifferences", d.kind, d.release)
				}
				if i > 0 {
					release.checkKnownBreaks(t, released[i-1])
				}
			}
		})
	}
}

// releases returns the binaries that take part in the scenario.
func (sc scenario) releases(t *testing.T, binaries []string) (programs []program) {
	for _, binary := range binaries {
		if p := program(binary); version.Compare("go"+p.version(t), "go"+sc.since) >= 0 { // our versions sort like Go's
			programs = append(programs, p)
		}
	}
	if len(programs) == 0 {
		t.Fatalf("SHARDSTREAM_RELEASES has no release since %s", sc.since)
	}
	return programs
}

// observe runs the scenario with all programs at once.
func (sc scenario) observe(t *testing.T, programs []program) []*trial {
	seed := uint64(proctest.Count(t, "SHARDSTREAM_SEED", 1))
	trials := make([]*trial, len(programs))
	var wg sync.WaitGroup
	for i, p := range programs {
		wg.Go(func() {
			t.Run(filepath.Base(string(p)), func(t *testing.T) {
				tr := &trial{
					site: newSite(t, p, features{channels: true, mappings: true, mirrors: true}), t: t,
					random: rand.New(rand.NewPCG(seed, 0)), version: p.version(t), oldest: programs[0], released: programs[:len(programs)-1],
				}
				sc.run(tr)
				must(t, tr.Terminate(t.Context()))
				trials[i] = tr
			})
		})
	}
	wg.Wait()
	if slices.Contains(trials, nil) {
		t.Skip("nothing to compare, because a trial has failed or was skipped")
	}
	return trials
}

// runInputs tries command lines, files, searches, filters and the responses of handlers.
func (tr *trial) runInputs() {
	functions := tr.serveFunctions()
	tr.start(tr.t, tr.program)
	tr.runCommandLines(commandLines)
	tr.putFiles()
	tr.putDocuments()
	tr.searchDocuments()
	tr.runMappings(functions)
	tr.pauseAlias()
}

// compareWith describes each result that differs from a release's without permission.
func (tr *trial) compareWith(release *trial) (breaks []string, unused []difference) {
	permitted := slices.DeleteFunc(slices.Clone(permittedDifferences), func(d difference) bool {
		return d.release != release.version || !tr.hasSeen(d.kind)
	})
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

// checkKnownBreaks checks that the comparison of a release with its predecessor finds the release's knownBreaks.
func (tr *trial) checkKnownBreaks(t *testing.T, previous *trial) {
	breaks, _ := tr.compareWith(previous)
	for _, kind := range knownBreaks[tr.version] {
		isFound := slices.ContainsFunc(breaks, func(text string) bool { return strings.HasPrefix(text, kind+": ") })
		if tr.hasSeen(kind) && !isFound {
			t.Errorf("the comparison of %s with %s misses %q", tr.version, previous.version, kind)
		}
	}
}

func (tr *trial) hasSeen(kind string) bool {
	return slices.ContainsFunc(tr.seen, func(o observation) bool { return o.kind == kind })
}

// note adds an observation that does not come from a command.
func (tr *trial) note(kind, input string, results ...string) {
	tr.seen = append(tr.seen, observation{kind: kind, input: input, records: results})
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
