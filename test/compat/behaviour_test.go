package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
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

// scenarios give the same inputs to the previous release and to the program under test.
var scenarios = map[string]func(*trial){
	"inputs":      (*trial).runInputs,
	"memory":      (*trial).runWithMemoryLimit,
	"credentials": (*trial).callRoutesWithOldKeys,
	"unfinished":  (*trial).continueUnfinishedWork,
	"limits":      (*trial).relaxSizeLimit,
	"sites":       (*trial).drillHandMadeSite,
}

// A trial runs one scenario with one program, and collects the observations.
type trial struct {
	*installation
	t      *testing.T
	random *rand.Rand
	seen   []observation
}

// TestReleasedBehaviour compares the program under test with the previous release in each scenario.
func TestReleasedBehaviour(t *testing.T) {
	binaries := releases(t)
	previous := program(binaries[len(binaries)-1])
	t.Parallel()
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			if name != "memory" { // beside all other scenarios, its clients can run into timeouts
				t.Parallel()
			}
			trials := observe(t, scenario, previous, today)
			checkDifferences(t, trials[1].differencesFrom(trials[0]), permittedBehaviour[name])
		})
	}
}

// observe runs a scenario with all programs at once.
func observe(t *testing.T, scenario func(*trial), programs ...program) []*trial {
	seed := uint64(proctest.Count(t, "SHARDSTREAM_SEED", 1))
	trials := make([]*trial, len(programs))
	var wg sync.WaitGroup
	for i, p := range programs {
		wg.Go(func() {
			t.Run(filepath.Base(string(p)), func(t *testing.T) {
				s := newInstallation(t, p, features{channels: true, mappings: true, mirrors: true})
				tr := &trial{installation: s, t: t, random: rand.New(rand.NewPCG(seed, 0))}
				scenario(tr)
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
	tr.start(tr.t, tr.program())
	tr.runCommandLines(commandLines)
	tr.putFiles()
	tr.putDocuments()
	tr.searchDocuments()
	tr.runMappings(functions)
	tr.pauseAlias()
}

// differencesFrom returns a difference for each result that is not the release's, and for each lost field of a JSON output.
func (tr *trial) differencesFrom(release *trial) (differences []difference) {
	for i, got := range tr.seen {
		was := release.seen[i]
		details := fmt.Sprintf(": %s\nwas: %s\nis:  %s", got.input, was, got)
		lostFields, isSameOutput := compareOutput(was.stdout, got.stdout)
		for _, field := range lostFields {
			differences = append(differences, difference{got.kind + " has lost the field " + field, details})
		}
		switch {
		case was.status == 0 && got.status != 0:
			differences = append(differences, difference{got.kind + " fails", details})
		case got.status != was.status || !isSameOutput || !slices.Equal(got.records, was.records):
			differences = append(differences, difference{got.kind + " differs", details})
		}
	}
	return differences
}

// note adds an observation that does not come from a command.
func (tr *trial) note(kind, input string, results ...string) {
	tr.seen = append(tr.seen, observation{kind: kind, input: input, records: results})
}

func (o observation) String() string {
	return fmt.Sprintf("status %d, stdout %.1500q, records %q, stderr %.300q", o.status, o.stdout, o.records, o.stderr)
}

// compareOutput returns the top-level fields that a JSON output has lost, and reports whether the output otherwise equals a
// release's. JSON objects may have more fields.
func compareOutput(was, got string) (lostFields []string, isSame bool) {
	var old, current any
	if json.Unmarshal([]byte(was), &old) != nil || json.Unmarshal([]byte(got), &current) != nil {
		return nil, was == got
	}
	oldFields, _ := old.(m)
	currentFields, _ := current.(m)
	for name := range oldFields {
		if _, isKept := currentFields[name]; !isKept {
			lostFields = append(lostFields, name)
			delete(oldFields, name)
		}
	}
	return lostFields, keepsJSON(old, current)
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
	cmd := tr.program().command(ctx, tr.ClientEnv(), args...)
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
	must(tr.t, os.WriteFile(tr.Path(name), []byte(content), 0o600))
}
