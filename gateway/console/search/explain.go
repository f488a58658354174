package search

import (
	"context"
	"fmt"

	"shardstream/internal/text"
)

// explain sets the answer's Saw and Warnings. Only the step that examines a search's first records has a sample, so
// the cost does not grow with the stream, and the cursor carries nothing for it.
func (s *step) explain() {
	a := &s.answer
	switch {
	case s.sample == nil:
	case a.Done && a.Total == 0:
		a.Saw = []string{s.explainEmptyRange()}
	case s.counts != nil && s.counts.Records > 0 && s.counts.Missing == s.counts.Records:
		s.inTurn(func(ctx context.Context) { a.Saw = s.counts.Explain(ctx, a.Done) })
	case s.sample.IsEmpty() && s.otherKey != nil && !s.request.Invert:
		subject := "No record"
		if !a.Done {
			subject = "None of the first " + text.Plural(a.Scanned, "record")
		}
		a.Saw = []string{fmt.Sprintf("%s has the partition key %.60q; one has %.60q.", subject, s.request.Key, *s.otherKey)}
	case !s.sample.IsEmpty() && (s.matches.Load() == 0 || s.request.Where != ""):
		s.inTurn(func(ctx context.Context) {
			if a.Warnings = s.filter.Warnings(ctx, s.sample); s.matches.Load() == 0 && !s.request.Invert {
				a.Saw = s.filter.Explain(ctx, s.sample, a.Done)
			}
		})
	}
}

// inTurn calls f with a turn of the budget, unless that takes too long.
func (s *step) inTurn(f func(context.Context)) {
	ctx, cancel := context.WithTimeout(s.call.Context(), stepTime)
	defer cancel()
	t := turn{budget: s.budget}
	if t.take(ctx.Done()) {
		defer t.pass()
		f(ctx)
	}
}

func (s *step) explainEmptyRange() string {
	q, subject := s.request.Query, "The stream has no record"
	switch {
	case q.Sequence != "":
		return "The record with this sequence number is outside the time range or the chosen shards."
	case len(q.Shards) > 0:
		subject = "The chosen shards have no record"
	}
	switch {
	case q.ToMs == nil && q.FromMs <= 0:
		return subject + "s."
	case q.ToMs == nil:
		return fmt.Sprintf("%s that arrived at %s or later.", subject, text.Time(q.FromMs))
	case q.FromMs <= 0:
		return fmt.Sprintf("%s that arrived at %s or earlier.", subject, text.Time(max(1, *q.ToMs)))
	case q.FromMs == *q.ToMs:
		return fmt.Sprintf("The time range starts and ends at %s. For a whole day, end it at the start of the next day.", text.Time(q.FromMs))
	}
	return fmt.Sprintf("%s that arrived from %s to %s.", subject, text.Time(q.FromMs), text.Time(*q.ToMs))
}
