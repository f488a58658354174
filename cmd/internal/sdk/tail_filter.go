package sdk

import (
	"context"
	"fmt"
	"slices"

	"shardstream/internal/payload"
	"shardstream/internal/text"
	"shardstream/stream"
)

const invertOmits = "--invert omits what it can't test: --where and --pattern need one JSON object, and a text and --regexp need UTF-8. " +
	"--where must also name a nested value, as in 'user = 7 or user.id = 7' for an object, or 'user[*] = 7' for an array"

// keepMatches removes the records that do not pass Filter, or with Invert, those that pass both Key and Filter.
// Invert also removes the records that it can't test. If ctx ends during a slow match, keepMatches also removes that
// record and all later ones.
func (t *Tail) keepMatches(ctx context.Context, records []record) []record {
	key := stream.ParseKeyFilter(t.Key)
	if t.Invert { // deaggregate has noted them
		records = slices.DeleteFunc(records, func(r record) bool { return payload.LooksAggregated(r.data) })
	}
	if t.Filter == nil {
		return slices.DeleteFunc(records, func(r record) bool { return t.Invert && key.Matches([]byte(r.key)) })
	}
	var scratch []byte
	kept := records[:0]
	for _, r := range records {
		if t.Invert && !key.Matches([]byte(r.key)) {
			kept = append(kept, r)
			continue
		}
		data, _ := payload.Gunzip(r.data, payload.MaxPrinted) // r stays packed, because a decoded page can be huge
		t.sample.Add(data)
		matches, err := t.Filter.Match(ctx, data, &scratch)
		if err != nil {
			break
		}
		if t.Invert && !matches && !t.Filter.CanRuleOut(data) {
			t.noteUndecoded(r, invertOmits)
			continue
		}
		if payload.IsGzip(r.data) && payload.IsPacked(data) {
			t.noteUndecoded(r, "gzip data that is corrupt, too large or nested is tested as stored")
		}
		if matches != t.Invert {
			kept = append(kept, r)
			t.matched.Store(true)
		}
	}
	for _, sentence := range t.Filter.MatchWarnings() {
		t.mu.Lock()
		t.hintLocked(text.Printable([]byte(sentence)))
		t.mu.Unlock()
	}
	return kept
}

// explainText returns the hint for a text without matches, which the user may have meant as a condition.
func explainText(searched string) string {
	return fmt.Sprintf("Searched for the literal text %.60q. To test a JSON field, use --where.", searched)
}

// explainFilter prints what Filter saw. All readers must have ended.
func (t *Tail) explainFilter(ctx context.Context) {
	complete := ctx.Err() == nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), quietFor) // Ctrl-C is the usual end of a tail
	defer cancel()
	sentences := t.Filter.Warnings(ctx, &t.sample)
	if !t.matched.Load() && !t.Quiet && !t.Invert {
		sentences = append(sentences, t.Filter.Explain(ctx, &t.sample, complete)...)
		if !t.sample.IsEmpty() && t.Filter.Text() != "" {
			sentences = append(sentences, explainText(t.Filter.Text()))
		}
	}
	for _, sentence := range sentences {
		t.hintLocked(text.Printable([]byte(sentence)))
	}
}
