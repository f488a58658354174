package sdk

import (
	"context"
	"slices"

	"shardstream/internal/payload"
	"shardstream/internal/text"
	"shardstream/stream"
)

// keepMatches removes the records that do not pass Filter, or with Invert, those that pass both Key and Filter.
// If ctx ends during a slow match, it also removes that
// record and all later ones.
func (t *Tail) keepMatches(ctx context.Context, records []record) []record {
	key := stream.ParseKeyFilter(t.Key)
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
		if payload.IsGzip(r.data) && payload.IsPacked(data) {
			t.mu.Lock()
			t.noteUndecodedLocked(r, "gzip data that is corrupt, too large or nested is tested as stored")
			t.mu.Unlock()
		}
		t.sample.Add(data)
		if matches, err := t.Filter.Match(ctx, data, &scratch); err != nil {
			break
		} else if matches != t.Invert {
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
	if !t.matched.Load() && !t.Quiet && !t.Invert {
		sentences = append(sentences, t.Filter.Explain(ctx, &t.sample, complete)...)
	}
	for _, sentence := range sentences {
		t.hintLocked(text.Printable([]byte(sentence)))
	}
}
