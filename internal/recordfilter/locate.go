package recordfilter

import (
	"bytes"
	"context"
	"regexp"
	"strings"
)

// excerptBytes limits each text of an Excerpt.
const excerptBytes = 160

// An Excerpt is a match with the text around it.
type Excerpt struct {
	Start  int    `json:"start"` // in bytes of the data
	End    int    `json:"end"`
	Before string `json:"before"`
	Text   string `json:"text"`
	After  string `json:"after"` // empty if Text is cut
}

// Locate returns the first match of the regular expression, or else of the text. It returns nil if the filter has
// neither, if JSON's escapes hide the text, or if ctx ends. It is much slower than Match.
func (f *Filter) Locate(ctx context.Context, data []byte) *Excerpt {
	var re *regexp.Regexp
	if f.regexp != nil {
		re = f.regexp.regexp
	} else if f.text != nil {
		re, _ = regexp.Compile("(?i)" + regexp.QuoteMeta(f.source.Text)) // nil for invalid UTF-8
	}
	if re == nil {
		return nil
	}
	runes := &interruptible{ctx: ctx, data: bytes.NewReader(data)}
	at := re.FindReaderIndex(runes)
	if at == nil || runes.interrupted {
		return nil
	}
	cut := func(from, to int) string {
		return strings.ToValidUTF8(string(data[max(from, 0):min(to, len(data))]), "")
	}
	start, end := at[0], at[1]
	m := &Excerpt{Start: start, End: end, Before: cut(start-excerptBytes, start), Text: cut(start, min(end, start+excerptBytes))}
	if end-start <= excerptBytes {
		m.After = cut(end, end+excerptBytes)
	}
	return m
}
