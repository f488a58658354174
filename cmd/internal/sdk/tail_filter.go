package sdk

import (
	"context"

	"shardstream/internal/payload"
	"shardstream/internal/text"
)

// keepMatches removes the records that do not pass Filter. If ctx ends during a slow match, it also removes that
// record and all later ones.
func (t *Tail) keepMatches(ctx context.Context, records []record) []record {
	if t.Filter == nil {
		return records
	}
	var scratch []byte
	kept := records[:0]
	for _, r := range records {
		data, _ := payload.Gunzip(r.data, payload.MaxPrinted) // r stays packed, because a decoded page can be huge
		if payload.IsGzip(r.data) && payload.IsPacked(data) {
			t.mu.Lock()
			t.noteUndecodedLocked(r, "gzip data that is corrupt, too large or nested is tested as stored")
			t.mu.Unlock()
		}
		t.sample.Add(data)
		if matches, err := t.Filter.Match(ctx, data, &scratch); err != nil {
			break
		} else if matches {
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

// explainFilter prints what Filter saw. All readers must have ended.
func (t *Tail) explainFilter(ctx context.Context) {
	complete := ctx.Err() == nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), quietFor) // Ctrl-C is the usual end of a tail
	defer cancel()
	sentences := t.Filter.Warnings(ctx, &t.sample)
	if !t.matched.Load() && !t.Quiet {
		sentences = append(sentences, t.Filter.Explain(ctx, &t.sample, complete)...)
	}
	for _, sentence := range sentences {
		t.hintLocked(text.Printable([]byte(sentence)))
	}
}
