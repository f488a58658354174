package readers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/site"
)

// outcome is what one reader has after a step.
type outcome struct {
	records  []string  // all since the start of the event, or those of the last run of a reader that reads once
	problems []problem // sorted
	lag      int       // in records, of a listed reader without problems
	optional problem   // the reader may report this too
}

const (
	unknownLag = -1 // `consumers list` can't tell the lag
	anyLag     = -2 // only in an expectation
)

// gets returns the outcome of a reader that has caught up with these records, whose names are separated by spaces.
func gets(names string) outcome { return outcome{records: strings.Fields(names)} }

func (o outcome) reports(problems ...problem) outcome {
	o.problems = slices.Sorted(slices.Values(problems))
	return o
}

func (o outcome) mayReport(p problem) outcome {
	o.optional = p
	return o
}

func (o outcome) behind(records int) outcome {
	o.lag = records
	return o
}

func (o outcome) String() string {
	return fmt.Sprintf("records %v, problems %v, lag %d", o.records, o.problems, o.lag)
}

// exception is an intended difference of some kinds.
type exception struct {
	kinds  []string
	want   outcome
	reason string
}

func except(reason string, want outcome, kinds ...string) exception {
	return exception{kinds, want, reason}
}

// cell is what a step wants of one reader.
type cell struct {
	*reader
	want   outcome
	reason string // of its exception, if any
}

// expect is a step: it waits until each reader has the outcome want, or that of the last exception that names its kind. It
// then checks that `cluster status --consumers` agrees with `consumers list`.
func (w *world) expect(want outcome, exceptions ...exception) {
	w.t.Helper()
	listed := w.check(w.readers, want, exceptions)
	w.checkStatus(w.home, listed)
	w.checkStatus(w.other, listed)
}

// await is a cheaper step that only prepares an event. It omits `cluster status`, and the readers that read once.
func (w *world) await(want outcome, exceptions ...exception) {
	w.check(w.following(), want, exceptions)
}

// following returns the readers that follow the stream.
func (w *world) following() []*reader {
	return slices.DeleteFunc(slices.Clone(w.readers), func(r *reader) bool { return r.once != nil })
}

// check fails each reader that does not reach its outcome, and returns the last listing.
func (w *world) check(readers []*reader, want outcome, exceptions []exception) listing {
	w.steps++
	var cells []cell
	for _, r := range readers {
		c := cell{reader: r, want: want}
		for _, e := range exceptions {
			if slices.Contains(e.kinds, r.name) {
				c.want, c.reason = e.want, e.reason
			}
		}
		cells = append(cells, c)
	}

	// A listing costs a process for each site, so the records come first.
	var all sync.WaitGroup
	for _, c := range cells {
		all.Go(c.awaitRecords)
	}
	all.Wait()

	// All cells must hold at the same time. So a reader that must stop has had as long as the others took to report that.
	var listed listing
	var listErr error
	held := make(map[*reader]bool)
	_ = w.poll(cluster.CommandPause, func(context.Context) error { // the loop below reports each cell
		listed, listErr = w.list()
		for _, c := range cells {
			held[c.reader] = held[c.reader] || c.accepts(c.observe(listed))
		}
		if listErr != nil || slices.ContainsFunc(cells, func(c cell) bool { return c.mayStillPass(listed) }) {
			return errors.New("a reader has another outcome")
		}
		return nil
	})
	must(w.t, listErr)

	// If a cell has used up the patience, the last listing is from a random moment, and says little about the others.
	hasCulprit := slices.ContainsFunc(cells, func(c cell) bool { return !held[c.reader] && c.mayStillPass(listed) })
	for _, c := range cells {
		isExcused := hasCulprit && held[c.reader] && c.mayStillPass(listed)
		if c.failure == nil && !isExcused && !c.accepts(c.observe(listed)) {
			c.fail(listed)
		}
	}
	return listed
}

// poll repeats check until it succeeds, or the patience is used up.
func (w *world) poll(pause time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), w.patience)
	defer cancel()
	return cluster.Poll(ctx, pause, check)
}

// awaitRecords returns when the reader has enough records. It fails a reader that has too few, or the wrong ones.
func (c cell) awaitRecords() {
	if c.failure != nil {
		return
	}
	if c.once != nil {
		c.records = nil // nothing runs in the background
		c.note(c.once(c.reader))
		return
	}
	_ = c.w.poll(cluster.RequestPause, func(context.Context) error { // the comparison below reports it
		if len(c.observe(nil).records) < len(c.want.records) {
			return errors.New("records are missing")
		}
		return nil
	})
	if got := c.observe(nil); !slices.Equal(got.records, c.arrange(c.want.records)) {
		listed, _ := c.w.list() // only for the message
		c.fail(listed)
	}
}

// mayStillPass reports whether the cell does not hold yet, and waiting can change that.
func (c cell) mayStillPass(listed listing) bool {
	got := c.observe(listed)
	hasTooMany := len(got.records) > len(c.want.records)
	return c.failure == nil && c.once == nil && !hasTooMany && !c.accepts(got)
}

func (c cell) accepts(got outcome) bool {
	return slices.Equal(got.records, c.arrange(c.want.records)) && slices.Equal(got.problems, c.want.problems) && got.lag == c.want.lag
}

func (c cell) fail(listed listing) {
	c.failure = fmt.Errorf("step %d:\n got: %v; troubles %v\nwant: %v", c.w.steps, c.observe(listed), listed[c.reader].Troubles, c.want)
	if c.reason != "" {
		c.failure = fmt.Errorf("%w, as an exception: %s", c.failure, c.reason)
	}
}

// observe returns the reader's outcome. Where a lag does not apply, it has the wanted one.
func (c cell) observe(listed listing) outcome {
	records, own := c.seen()
	got := outcome{records: c.arrange(records), lag: c.want.lag}
	if own != "" {
		got.problems = append(got.problems, own)
	}
	entry, isListed := listed[c.reader]
	for _, t := range entry.Troubles {
		got.problems = append(got.problems, t.Reason)
	}
	slices.Sort(got.problems)
	got.problems = slices.DeleteFunc(slices.Compact(got.problems), func(p problem) bool { return p == c.want.optional })
	countsRecords := isListed && c.listedAt == c.w.home // a mirror knows only how many seconds it is behind
	if countsRecords && len(got.problems) == 0 && c.want.lag != anyLag {
		got.lag = unknownLag
		if entry.Lag != nil {
			got.lag = entry.Lag.Records
		}
	}
	return got
}

// arrange removes the differences that the reader's guarantees allow.
func (r *reader) arrange(records []string) (arranged []string) {
	mayRepeat := r.name == queue || r.w.repeats && r.protocol != ""
	for _, name := range records {
		if !mayRepeat || !slices.Contains(arranged, name) {
			arranged = append(arranged, name)
		}
	}
	if r.w.unordered || r.name == queue || r.name == channel {
		slices.Sort(arranged)
	}
	return arranged
}

// listing has the entries of `consumers list --json` of both sites.
type listing map[*reader]listEntry

type listEntry struct {
	Name     string
	Lag      *struct{ Records int }
	Troubles []struct {
		Reason problem
		What   string
	}
}

func (w *world) list() (listing, error) {
	listed := make(listing)
	for _, s := range []*site.Site{w.home, w.other} {
		var list struct{ Consumers []listEntry }
		if err := s.UseJSON(w.t.Context(), &list, "consumers", "list"); err != nil {
			return nil, err
		}
		for _, r := range w.readers {
			i := slices.IndexFunc(list.Consumers, func(e listEntry) bool { return e.Name == r.listedAs })
			if i >= 0 && r.listedAt == s {
				listed[r] = list.Consumers[i]
			}
		}
	}
	return listed, nil
}

// checkStatus requires that `cluster status --consumers` exits with 1 if a consumer of the site has a trouble, and else with 0.
func (w *world) checkStatus(s *site.Site, listed listing) {
	w.t.Helper()
	hasFailedReader := slices.ContainsFunc(w.readers, func(r *reader) bool { return r.listedAt == s && r.failure != nil })
	if hasFailedReader || s == w.home && w.unhealthy {
		return
	}
	err := w.poll(cluster.CommandPause, func(ctx context.Context) error {
		want := 0
		for r, entry := range listed {
			if r.listedAt == s && len(entry.Troubles) > 0 {
				want = 1
			}
		}
		out, err := s.Operate(ctx, "cluster", "status", "--consumers")
		got := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			got = exit.ExitCode()
		} else if err != nil {
			return err
		}
		if got != want {
			listed, _ = w.list() // an optional trouble may have begun
			return fmt.Errorf("cluster status --consumers exits with %d, want %d:\n%s", got, want, out)
		}
		return nil
	})
	if err != nil {
		w.t.Errorf("step %d: %v", w.steps, err)
	}
}

// watchTroubles returns the last entry with a trouble of each reader that has had one within a period.
func (w *world) watchTroubles(period time.Duration) listing {
	troubled := make(listing)
	for end := time.Now().Add(period); time.Now().Before(end) && wait.For(w.t.Context(), pollPause) == nil; {
		listed, err := w.list()
		if err != nil {
			w.t.Error(err)
		}
		maps.DeleteFunc(listed, func(_ *reader, entry listEntry) bool { return len(entry.Troubles) == 0 })
		maps.Copy(troubled, listed)
	}
	return troubled
}

// verify fails each reader for which check returns an error.
func (w *world) verify(check func(*reader) error) {
	for _, r := range w.readers {
		if r.failure == nil {
			r.failure = check(r)
		}
	}
}

// report turns each reader's result into a subtest.
func (w *world) report() {
	for _, r := range w.readers {
		w.t.Run(r.name, func(t *testing.T) { must(t, r.failure) })
	}
}
