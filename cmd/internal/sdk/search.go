package sdk

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"golang.org/x/time/rate"

	"shardstream/internal/payload"
	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// Search prints the records that a gateway finds in a stream. A record must meet all conditions. The search is a series of
// requests, called steps. Each returns some matches, and a cursor for the next step.
type Search struct {
	Client *kinesis.Client
	Stream string
	From   time.Time // zero: from the oldest record
	Selection
	Text, Regexp, Where, Pattern, Sequence string

	JSON        bool          // print JSON objects, not only data
	Count       int64         // stop after this number of matches; 0: no limit
	GiveUpAfter time.Duration // how long the gateway or a shard may fail
	Log         io.Writer     // gets progress, the summary, warnings, and how to continue
	Quiet       bool          // leave out progress and summary
	// Counts, if set, gets the matches instead of the output. Such a search can't be continued.
	Counts *recordfilter.Histogram

	// last is the last step whose matches are all printed. The token for Continue has the cursor of that step, so a continued
	// search repeats a step that has failed or was cancelled.
	last            searchAnswer
	out             *printer
	expired         uint64
	deletedBeforeMs int64        // 0 unless a part of the time range was deleted before the search
	found           int64        // the matches of all steps up to last
	answered        atomic.Bool  // the gateway has completed a step
	response        bytes.Buffer // reused by the steps, whose results do not refer to it
	saw             []string     // the gateway's explanation of why nothing has matched
	warnings        []string
	status          atomic.Pointer[string] // the progress line
}

// Continue makes Run continue the search that printed a token. The token replaces From and Until,
// because a time such as 10m has moved since.
func (s *Search) Continue(token string) error {
	bad := errors.New("this is not a token that search has printed: copy the whole token")
	fields := strings.Split(strings.TrimSpace(token), ".")
	if len(fields) < 3 || len(fields) > 4 {
		return bad
	}
	for i, at := range []*time.Time{&s.From, &s.Until} {
		if ms, err := strconv.ParseInt(fields[i], 36, 64); err == nil {
			*at = time.UnixMilli(ms)
		} else if fields[i] == "_" {
			*at = time.Time{}
		} else {
			return bad
		}
	}
	var err error
	if s.last.Cursor, err = base64.RawURLEncoding.DecodeString(fields[2]); err != nil || len(s.last.Cursor) == 0 {
		return bad
	}
	if len(fields) == 4 {
		if s.last.Order, err = base64.RawURLEncoding.DecodeString(fields[3]); err != nil {
			return bad
		}
	}
	return nil
}

// token returns the argument of Continue: From, Until, the cursor and its order, separated by dots. The times are Unix
// milliseconds in base 36, or "_" if unset. The other two are opaque bytes from the gateway, in base64. An empty order is left
// out.
func (s *Search) token() string {
	format := func(t time.Time) string {
		if t.IsZero() {
			return "_"
		}
		return strconv.FormatInt(max(0, t.UnixMilli()), 36)
	}
	fields := []string{format(s.From), format(s.Until), base64.RawURLEncoding.EncodeToString(s.last.Cursor)}
	if len(s.last.Order) > 0 {
		fields = append(fields, base64.RawURLEncoding.EncodeToString(s.last.Order))
	}
	return strings.Join(fields, ".")
}

// Run prints matches to w until the search is done, ctx ends, or Count matches are printed. It fails if
// a shard stays unreadable.
func (s *Search) Run(ctx context.Context, w io.Writer) error {
	if s.Client.Options().BaseEndpoint == nil {
		return errors.New("AWS has no search: give a Shardstream gateway as --endpoint, or filter the output of 'shardstream tail'")
	}
	s.out = newPrinter(w, s.JSON)
	began := time.Now()
	err := s.runSteps(ctx, isFile(w) || s.Counts != nil)
	if err != nil && ctx.Err() != nil && len(s.last.Unreadable) > 0 {
		err = s.unreadable()
	}
	if s.answered.Load() {
		s.summarize(time.Since(began))
	}
	isUnfinished := s.Counts == nil && !s.last.Done && len(s.last.Cursor) > 0
	// After a failed write, the output has an unknown part of the last step.
	if isUnfinished && s.out.Flush() == nil && (s.answered.Load() || ctx.Err() != nil) {
		appending := ""
		if isFile(w) {
			appending = " (and >> instead of >)"
		}
		fmt.Fprintf(s.Log, "the search is not complete; to continue, repeat the command%s with\n  --continue %s\n", appending, s.token())
	}
	return cmp.Or(err, s.incomplete())
}

// incomplete returns an error if the search has passed over records that may have matched.
func (s *Search) incomplete() error {
	// A record that the gateway could not decode matters only if the search tests or counts its content.
	looksInside := s.Counts != nil || cmp.Or(s.Key, s.Text, s.Regexp, s.Where, s.Pattern) != ""
	switch {
	case s.deletedBeforeMs != 0:
		return errors.New("the result may be incomplete, because " + deletedPart(s.deletedBeforeMs))
	case s.expired > 0:
		return fmt.Errorf("the result is incomplete, because %s expired before the search reached them", text.Plural(s.expired, "record"))
	case s.last.Undecoded > 0 && s.Invert:
		return fmt.Errorf("the result is incomplete, because the gateway could not test %s. %s. The limit for gzip is %s",
			text.Plural(s.last.Undecoded, "record"), invertOmits, text.Bytes(payload.MaxSearched))
	case s.last.Undecoded > 0 && looksInside:
		return fmt.Errorf("the result is incomplete, because the gateway could not decode %s: the gzip data or the KPL aggregate is corrupt, "+
			"nested or larger than %s. 'shardstream tail' decodes up to %s",
			text.Plural(s.last.Undecoded, "record"), text.Bytes(payload.MaxSearched), text.Bytes(payload.MaxPrinted))
	}
	return nil
}

// unreadable returns the error for the shards that the last step could not read.
func (s *Search) unreadable() error {
	return fmt.Errorf("can't read %s, so matches may be missing: %s", shardList(s.last.Unreadable), text.Printable([]byte(s.last.Problem)))
}

func isFile(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// runSteps prints the matches of each step. offScreen means that the matches go to a file or are only counted, so the progress
// line need not make way for them.
func (s *Search) runSteps(ctx context.Context, offScreen bool) error {
	s.status.Store(new("searching " + s.Stream))
	stopProgress := s.drawProgress()
	defer func() { stopProgress() }()
	warnings := rate.Sometimes{Interval: warnEvery}
	ctx, cancel := context.WithCancel(ctx)
	steps := make(chan stepResult)
	var fetcher sync.WaitGroup
	defer fetcher.Wait()
	defer cancel()
	cursor, order := s.last.Cursor, s.last.Order
	fetcher.Go(func() { s.fetch(ctx, cursor, order, steps) })
	// advanced is when a step last made progress. An unreadable shard ends the search only after GiveUpAfter without any
	// progress, so the other shards are searched first.
	advanced := time.Now()
	for result := range steps {
		answer := result.answer
		if result.err != nil {
			return result.err
		}
		if len(answer.Records) > 0 && !offScreen { // the matches may appear where the progress line is
			stopProgress()
			stopProgress = s.drawProgress()
		}
		if err := s.accept(answer); err != nil {
			return err
		}
		if len(answer.Unreadable) == 0 || len(answer.Records) > 0 || answer.Scanned > s.last.Scanned {
			advanced = time.Now()
		}
		s.last = answer
		s.found += answer.matches()
		s.expired += answer.Expired
		s.deletedBeforeMs = max(s.deletedBeforeMs, answer.DeletedBeforeMs)
		if s.saw == nil {
			s.saw = answer.Saw
		}
		for _, sentence := range answer.Warnings {
			if !slices.Contains(s.warnings, sentence) {
				s.warnings = append(s.warnings, sentence)
			}
		}
		status := s.totals()
		if len(answer.Unreadable) > 0 {
			status += "; waiting for " + text.Plural(len(answer.Unreadable), "shard")
		}
		s.status.Store(&status)
		switch {
		case s.isLast(answer, s.found):
			return nil
		case len(answer.Unreadable) > 0 && time.Since(advanced) > s.GiveUpAfter:
			return s.unreadable()
		case len(answer.Unreadable) > 0 && time.Since(advanced) > quietFor:
			warnings.Do(func() {
				stopProgress()
				fmt.Fprintf(s.Log, "waiting for %s: %s\n", shardList(answer.Unreadable), text.Printable([]byte(answer.Problem)))
				stopProgress = s.drawProgress()
			})
		}
	}
	return ctx.Err()
}

type stepResult struct {
	answer searchAnswer
	err    error
}

// fetch sends the results of the steps from a cursor on, and closes the channel. It runs one step ahead, so that the
// gateway searches while the command prints.
func (s *Search) fetch(ctx context.Context, cursor, order []byte, steps chan<- stepResult) {
	defer close(steps)
	for found := int64(0); ; {
		answer, err := s.step(ctx, s.request(cursor, order, found))
		if err == nil {
			s.answered.Store(true)
		}
		select {
		case steps <- stepResult{answer, err}:
		case <-ctx.Done():
			return
		}
		cursor, order = answer.Cursor, answer.Order
		found += answer.matches()
		if err != nil || s.isLast(answer, found) || wait.For(ctx, time.Duration(answer.PauseMs)*time.Millisecond) != nil {
			return
		}
	}
}

func (s *Search) isLast(a searchAnswer, found int64) bool {
	return a.Done || (s.Count > 0 && found >= s.Count)
}

func (s *Search) drawProgress() (stop func()) {
	if s.Quiet {
		return func() {}
	}
	return text.Progress(s.Log, func(time.Duration) string { return *s.status.Load() })
}

// accept prints or counts the matches of a step.
func (s *Search) accept(a searchAnswer) error {
	if a.Counts != nil {
		s.Counts.Merge(*a.Counts)
		return CheckCounts(s.Counts)
	}
	names := map[uint32]string{}
	for _, m := range a.Records {
		if names[m.Shard] == "" {
			names[m.Shard] = stream.ShardName(m.Shard)
		}
		r := record{shard: names[m.Shard], sequence: m.Sequence, key: m.Key, arrival: time.UnixMilli(m.ArrivalMs), data: m.Data}
		r.part, r.valueIndex, r.gzip = m.Part, m.ValueIndex, m.Gzip
		if err := s.out.print(r); err != nil {
			return err
		}
	}
	return s.out.Flush()
}

// CheckCounts returns an error if a histogram has had to leave out values.
func CheckCounts(h *recordfilter.Histogram) error {
	if h.Overflow {
		return fmt.Errorf("%s has too many distinct values to count: narrow the search", h.Field())
	}
	return nil
}

func (s *Search) totals() string {
	scanned := text.Plural(s.last.Scanned, "record")
	if !s.last.Done {
		scanned = text.Count(s.last.Scanned) + " of " + text.Plural(s.last.Total, "record")
	}
	return text.Plural(s.found, "match") + " in " + scanned
}

func (s *Search) summarize(took time.Duration) {
	note := func(applies bool, format string, args ...any) {
		if applies {
			fmt.Fprintf(s.Log, format+"\n", args...)
		}
	}
	a := s.last
	note(!s.Quiet, "%s (%s, %s, %.1f s)", s.totals(), text.Bytes(a.ScannedBytes), text.Plural(a.Shards, "shard"), took.Seconds())
	for _, sentence := range s.saw {
		note(s.found == 0 && !s.Quiet, "%s", text.Printable([]byte(sentence)))
	}
	note(s.found == 0 && a.Scanned > 0 && s.Text != "" && !s.Invert && !s.Quiet, "%s", explainText(s.Text))
	for _, sentence := range s.warnings {
		note(true, "warning: %s", text.Printable([]byte(sentence)))
	}
	note(a.Undecoded > 0 && s.incomplete() == nil, "printed as stored, because the gzip data or the aggregate is corrupt, too large or nested: %s",
		text.Plural(a.Undecoded, "record"))
}

// shardList names the first few shards.
func shardList(numbers []uint32) string {
	var names []string
	for _, n := range numbers[:min(len(numbers), 3)] {
		names = append(names, stream.ShardName(n))
	}
	if more := len(numbers) - len(names); more > 0 {
		return strings.Join(names, ", ") + " and " + text.Count(more) + " more"
	}
	return strings.Join(names, ", ")
}
