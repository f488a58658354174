package search

import (
	"context"

	"shardstream/internal/text"
)

// If a search finds nothing, the response says what the records look like instead (Saw), and warns of conditions that
// probably don't do what the user meant. Both come from a sample of the first records.

// explain sets the answer's Saw and Warnings. Only the step that examines a search's first records has a sample, so
// the cost does not grow with the stream, and the cursor carries nothing for it.
func (s *step) explain() {
	a := &s.answer
	switch {
	case s.sample == nil:
	case a.Done && a.Total == 0:
		a.Saw = []string{s.explainEmptyRange()}
	case !s.sample.IsEmpty() && (s.matches.Load() == 0 || s.request.Where != ""):
		s.explainSample()
	}
}

// explainSample examines the sample with a turn of the budget, unless that takes too long.
func (s *step) explainSample() {
	ctx, cancel := context.WithTimeout(s.call.Context(), stepTime)
	defer cancel()
	t := turn{budget: s.budget}
	if !t.take(ctx.Done()) {
		return
	}
	defer t.pass()
	s.answer.Warnings = s.filter.Warnings(ctx, s.sample)
	if s.matches.Load() == 0 && !s.request.Invert {
		s.answer.Saw = s.filter.Explain(ctx, s.sample, s.answer.Done)
	}
}

func (s *step) explainEmptyRange() string {
	q := s.request.Query
	if q.Sequence != "" {
		return "The record with this sequence number is outside the time range or the chosen shards."
	}
	sentence := "The stream has no records"
	if s.answer.DeletedBeforeMs != 0 {
		sentence += " left"
	}
	if len(q.Shards) > 0 {
		sentence += " in the chosen shards"
	}
	if q.FromMs > 0 {
		sentence += " from " + text.Time(q.FromMs)
	}
	if q.ToMs != nil {
		sentence += " until " + text.Time(max(1, *q.ToMs))
	}
	return sentence + "."
}
