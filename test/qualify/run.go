package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

func withTimeLimit(ctx context.Context, subject string, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("%s exceeded its time limit of %s", subject, limit))
}

// runSuites returns an error if it stopped early.
func (q qualifier) runSuites(ctx context.Context, suites []suite) error {
	for _, s := range suites {
		err := q.runSuite(ctx, s)
		if ctx.Err() != nil {
			return fmt.Errorf("%w. `make qualify ONLY=SUITE` continues a suite, and `make qualify` the gate", context.Cause(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runSuite runs the steps that are due. It returns an error only if no other suite should run.
func (q qualifier) runSuite(ctx context.Context, s suite) error {
	if err := os.MkdirAll(s.dir(), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(s.journalFile(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := q.lock(ctx, s, file); err != nil {
		return err
	}
	j, err := readJournal(s, q.tree)
	if err != nil {
		return err
	}
	ctx, cancel := withTimeLimit(ctx, "the suite", s.limit)
	defer cancel()
	steps := []string{""}
	if s.list != "" {
		r := j.last(listing)
		// A nightly run always lists, so that it leaves a result even if no step is due.
		if q.nightly || r.Outcome != passed || r.Commit != q.tree.head() {
			if r, err = q.runStep(ctx, s, j, listing, s.name+" "+listing, file); err != nil {
				return err
			}
			j[listing] = []result{r}
		}
		steps = r.Steps
	}
	for i, step := range steps {
		if !q.isDue(s, j, step) {
			continue
		}
		title := s.name
		if step != "" {
			title = fmt.Sprintf("%s %d/%d %s", s.name, i+1, len(steps), step)
		}
		r, err := q.runStep(ctx, s, j, step, title, file)
		if err != nil || r.Outcome == failed && ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func (q qualifier) isDue(s suite, j journal, step string) bool {
	switch {
	case j.last(step).Outcome != passed:
		return true
	case q.keep:
		return false
	case q.nightly:
		return !j.unchanged(step, q.tree.head())
	default:
		return !j.current(s, step, q.tree)
	}
}

// lock waits until no other process runs the suite. The lock ends when all copies of the file are closed.
func (q qualifier) lock(ctx context.Context, s suite, journalFile *os.File) error {
	for first := true; ; first = false {
		if err := syscall.Flock(int(journalFile.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		if first {
			q.progress("%s: waiting for another run of this suite", s.name)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// runStep runs one step, and adds its result to the journal. An interrupted step has no result.
func (q qualifier) runStep(ctx context.Context, s suite, j journal, step, title string, journalFile *os.File) (result, error) {
	log, err := os.CreateTemp(s.dir(), fmt.Sprintf("%.8s-*.log", q.tree.head()))
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	q.progress("%s: running, see %s", title, log.Name())
	command := s.command
	if step == listing {
		command = s.list
	}
	r := result{
		Commit: q.tree.head(), CodeHash: q.tree.codeHash, Fingerprint: j.last(listing).Fingerprints[step],
		Step: step, Seed: j.seed(step), Outcome: passed, Log: log.Name(),
	}
	began := time.Now()
	failure := q.execute(ctx, command, strings.Fields(step), r.Seed, log, journalFile)
	r.Ended, r.Duration = time.Now(), time.Since(began)
	if ctx.Err() != nil {
		failure = context.Cause(ctx) // a step may exit with status 0 after SIGTERM
	}
	changed := q.tree.unchanged(context.WithoutCancel(ctx))
	if errors.Is(ctx.Err(), context.Canceled) {
		return result{}, ctx.Err()
	}
	output, err := os.ReadFile(log.Name())
	if err != nil {
		return result{}, err
	}
	switch {
	case changed != nil && failure != nil: // a fuzz target writes its failing input into the tree
		r.Outcome, r.Why = void, fmt.Sprintf("%v, and %v", failure, changed)
	case changed != nil:
		r.Outcome, r.Why = void, changed.Error()
	case failure != nil:
		r.Outcome, r.Why = failed, failure.Error()
	case step == listing:
		r.Steps, r.Fingerprints = s.steps(string(output))
		if len(r.Steps) == 0 {
			r.Outcome, r.Why = skipped, "it has no steps"
		}
	default:
		if r.Why = s.omission(string(output)); r.Why != "" {
			r.Outcome = skipped
		}
	}
	q.progress("%s: %s after %s", title, r.Outcome, r.Duration.Round(time.Second))
	return r, errors.Join(r.appendTo(journalFile), changed)
}

func (q qualifier) progress(format string, args ...any) {
	fmt.Fprintln(q.out, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
