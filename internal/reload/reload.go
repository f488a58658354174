// Package reload keeps the latest valid content of files that change while the process runs, such
// as certificates and keys.
package reload

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/internal/values"
	"shardstream/internal/wait"
)

// Files holds a value that is parsed from one or more files. Its exported fields may be nil, and must be set before Watch.
type Files[T any] struct {
	// Sources returns the other files that a value was parsed from. Watch follows them too.
	Sources func(*T) Sources
	// Revoke returns a copy of the latest valid value, without the access that has left the first file. Watch calls it with
	// that file's text if the files are unusable, so that a mistake never keeps a revoked key alive.
	Revoke func(valid *T, text []byte) *T

	paths   []string
	parse   func(contents [][]byte) (*T, error)
	current atomic.Pointer[T]
	stale   atomic.Bool

	// After Open, only Watch uses these fields.
	valid   *T       // the latest result of parse
	parsed  [][]byte // the contents that valid was parsed from
	applied state    // the files that current reflects
	failure error    // why the files are unusable
}

// Open reads and parses the files. parse gets their contents as UTF-8, in the order of paths.
func Open[T any](parse func(contents [][]byte) (*T, error), paths ...string) (*Files[T], error) {
	f := &Files[T]{paths: paths, parse: parse}
	now, err := f.read()
	if err == nil {
		err = f.use(now)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Current returns the latest valid value, or what Revoke has left of it.
func (f *Files[T]) Current() *T { return f.current.Load() }

// Stale reports whether the files are unusable, so that Current comes from an earlier content.
func (f *Files[T]) Stale() bool { return f.stale.Load() }

// settleTime is how long a changed file must stay the same. A file that is still being written can
// be valid, and lack a limit.
const settleTime = 200 * time.Millisecond

// state has contents instead of modification times, because Kubernetes replaces a Secret by swapping a link.
type state struct {
	contents [][]byte // empty for an unreadable file
	sources  Sources
}

func (s state) equal(to state) bool {
	return slices.EqualFunc(s.contents, to.contents, bytes.Equal) && maps.Equal(s.sources, to.sources)
}

// read returns the state of all files, and the first error.
func (f *Files[T]) read() (now state, failure error) {
	for _, path := range f.paths {
		content, err := os.ReadFile(path)
		now.contents, failure = append(now.contents, values.TextOf(content)), cmp.Or(failure, err)
	}
	now.sources = f.validSources().reread()
	return now, failure
}

func (f *Files[T]) validSources() Sources {
	if f.Sources == nil {
		return nil
	}
	return f.Sources(f.valid)
}

func (f *Files[T]) use(now state) error {
	value, err := f.parse(now.contents)
	if err != nil {
		return err
	}
	f.valid, f.parsed, f.applied = value, now.contents, now
	f.current.Store(value)
	return nil
}

// update brings current and failure up to date.
func (f *Files[T]) update(ctx context.Context) {
	now, err := f.read()
	if err == nil && now.equal(state{f.parsed, f.validSources()}) {
		f.applied, f.failure = now, nil
		f.current.Store(f.valid)
		return
	}
	if wait.For(ctx, settleTime) != nil {
		return
	}
	if again, _ := f.read(); !now.equal(again) {
		return
	}
	if err == nil {
		err = f.use(now)
	}
	f.failure = err
	if err != nil && f.Revoke != nil && !now.equal(f.applied) && !isCutOff(now.contents[0], f.applied.contents[0]) {
		f.applied = now
		f.current.Store(f.Revoke(f.valid, now.contents[0]))
	}
}

// isCutOff reports whether text is empty, or is the previous text up to the middle of a line. A failed writer or a lost
// mount leaves such a file. It shows no edit, and to revoke everything that it lacks would cause an outage.
func isCutOff(text, previous []byte) bool {
	if len(bytes.Trim(text, " \t\r\n\x00")) == 0 {
		return true
	}
	rest, isPrefix := bytes.CutPrefix(previous, text)
	return isPrefix && len(rest) > 0 && rest[0] != '\r' && rest[0] != '\n' && !bytes.HasSuffix(text, []byte("\n"))
}

// Watch reads the files every second until ctx ends. If they are unusable, for example because only
// one of them has been replaced so far, the previous value stays in use, except for what Revoke removes. Watch logs
// each change and each new error once. It passes each new value to apply, unless apply is nil.
func (f *Files[T]) Watch(ctx context.Context, logger *slog.Logger, apply func(*T)) {
	ticks, logged := time.Tick(time.Second), ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		before := f.Current()
		f.update(ctx)
		f.stale.Store(f.failure != nil)
		changed := f.Current() != before
		if changed && apply != nil {
			apply(f.Current())
		}
		switch {
		case f.failure == nil:
			logged = ""
			if changed {
				logger.Info("a changed file is now in use", "files", f.paths)
			}
		case f.failure.Error() != logged:
			logged = f.failure.Error()
			logger.Error("a changed file can't be used; correct it before the next start", "files", f.paths, "error", f.failure)
		}
	}
}
