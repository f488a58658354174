package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

type outcome string

const (
	passed  outcome = "pass"
	failed  outcome = "FAIL"
	skipped outcome = "SKIPPED" // the step succeeded, but left something out
	void    outcome = "VOID"    // the tree changed during the step

	// Only rows have these outcomes.
	notRun     outcome = "not run"
	unfinished outcome = "unfinished"
)

// listing is the name of the step that finds a suite's other steps.
const listing = "(list)"

// result is one line of a journal.
type result struct {
	Commit, Step string
	Outcome      outcome
	Why          string `json:",omitempty"`
	Duration     time.Duration
	Ended        time.Time
	Seed         int
	CodeHash     string // of the commit; see tree
	Log          string
	Steps        []string `json:",omitempty"` // what the listing found

	// A fingerprint is a hash of a step's code and tests. A listing has the fingerprints of its steps, by name.
	Fingerprint  string            `json:",omitempty"`
	Fingerprints map[string]string `json:",omitempty"`
}

// journal has the results of each step on the nearest commit on which the step ran, the oldest first.
type journal map[string][]result

func (s suite) dir() string         { return filepath.Join(".cache", "qualify", s.name) }
func (s suite) journalFile() string { return filepath.Join(s.dir(), "journal") }

// readJournal ignores the commits that are not in the tree's history.
func readJournal(s suite, t tree) (journal, error) {
	text, err := os.ReadFile(s.journalFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	j := make(journal)
	for line := range bytes.Lines(text) {
		var r result
		if json.Unmarshal(line, &r) != nil {
			continue // a crash has cut the line, and its step runs again
		}
		distance, nearest := slices.Index(t.history, r.Commit), slices.Index(t.history, j.last(r.Step).Commit)
		switch {
		case distance < 0:
		case distance == nearest:
			j[r.Step] = append(j[r.Step], r)
		case nearest < 0 || distance < nearest:
			j[r.Step] = []result{r}
		}
	}
	return j, nil
}

// last returns the result that counts for a step, or the zero value.
func (j journal) last(step string) result {
	if n := len(j[step]); n > 0 {
		return j[step][n-1]
	}
	return result{}
}

// unchanged reports whether a step has the same fingerprint on the commit as when it last ran.
func (j journal) unchanged(step, commit string) bool {
	list, fingerprint := j.last(listing), j.last(step).Fingerprint
	return list.Commit == commit && fingerprint != "" && fingerprint == list.Fingerprints[step]
}

// current reports whether a step's last result holds for the tree, because nothing that the step reads has changed.
func (j journal) current(s suite, step string, t tree) bool {
	last := j.last(step)
	sameCode := last.CodeHash == t.codeHash
	return last.Commit == t.head() || sameCode && !s.readsMarkdown(step) || j.unchanged(step, t.head())
}

// seed returns a new seed for a step, unless its last run did not pass. Another seed could hide that failure.
func (j journal) seed(step string) int {
	if last := j.last(step); last.Seed != 0 && last.Outcome != passed {
		return last.Seed
	}
	return 1 + rand.N(1_000_000_000)
}

// lastRun returns when a step last ended, or the zero time.
func (j journal) lastRun() (latest time.Time) {
	for step := range j {
		if ended := j.last(step).Ended; ended.After(latest) {
			latest = ended
		}
	}
	return latest
}

// appendTo begins with the line break, so that a cut line does not spoil the next one.
func (r result) appendTo(file *os.File) error {
	line, err := json.Marshal(r)
	if err == nil {
		_, err = fmt.Fprintf(file, "\n%s", line)
	}
	return errors.Join(err, file.Sync())
}
