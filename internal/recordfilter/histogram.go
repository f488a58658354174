package recordfilter

import (
	"bytes"
	"context"
	"encoding/json"

	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
)

// valueCost is about the memory of a counted value in bytes, apart from its text.
const valueCost = 64

// Counts tell how often each value of a JSON field occurs.
type Counts struct {
	Records int64            `json:"records"`
	Missing int64            `json:"missing"` // records that lack the field, or are not JSON
	Values  map[string]int64 `json:"values"`  // by the value as compact JSON
	// Overflow means that Values lacks some values, because they needed too much memory.
	Overflow bool `json:"overflow,omitempty"`
}

// A Histogram counts the values of a field. It is not safe for concurrent use.
type Histogram struct {
	Counts
	field          string
	path           jsonmatch.Path
	size, maxBytes int
	sample         *Sample
}

// NewHistogram returns a histogram of the field at a JSON path, whose values may need about maxBytes of memory.
func NewHistogram(field string, maxBytes int) (*Histogram, error) {
	path, err := jsonmatch.ParsePath(field)
	if err != nil {
		return nil, err
	}
	return &Histogram{Counts: Counts{Values: map[string]int64{}}, field: field, path: path, maxBytes: maxBytes, sample: new(Sample)}, nil
}

// Fork returns an empty histogram for another goroutine. Its records count for h.Explain at once, and its counts after h.Merge.
func (h *Histogram) Fork() *Histogram {
	return &Histogram{Counts: Counts{Values: map[string]int64{}}, field: h.field, path: h.path, maxBytes: h.maxBytes, sample: h.sample}
}

// Field returns the path of the field.
func (h *Histogram) Field() string { return h.field }

// Size returns about how many bytes of memory the values need.
func (h *Histogram) Size() int { return h.size }

// Add counts the values in a record's data.
func (h *Histogram) Add(data []byte) {
	h.Records++
	h.sample.Add(data)
	found := false
	for value := range h.path.All(data) {
		found = true
		h.count(string(normalize(value)), 1)
	}
	if !found {
		h.Missing++
	}
}

// Merge adds the counts of another histogram of the same field.
func (h *Histogram) Merge(c Counts) {
	h.Records += c.Records
	h.Missing += c.Missing
	h.Overflow = h.Overflow || c.Overflow
	for value, n := range c.Values {
		h.count(value, n)
	}
}

func (h *Histogram) count(value string, n int64) {
	before := len(h.Values)
	h.Values[value] += n
	if len(h.Values) == before {
		return
	}
	if h.size += len(value) + valueCost; h.size > h.maxBytes {
		h.Overflow = true
		delete(h.Values, value)
	}
}

// Explain returns sentences about the fields of the records, if none of them has the counted field.
// complete is as for Filter.Explain.
func (h *Histogram) Explain(ctx context.Context, complete bool) []string {
	hasField, err := New(Conditions{Where: h.field})
	if err != nil || h.Missing < h.Records {
		return nil
	}
	return hasField.Explain(ctx, h.sample, complete)
}

// normalize returns a valid JSON value without spaces, and a string with only the necessary escapes.
func normalize(value []byte) []byte {
	var b bytes.Buffer
	switch {
	case jsonscan.IsObject(value) || jsonscan.IsArray(value):
		_ = json.Compact(&b, value) // the value is valid
		return bytes.ToValidUTF8(b.Bytes(), []byte("\uFFFD"))
	case !bytes.ContainsFunc(value, func(r rune) bool { return r == '\\' || r > '~' }):
		return value
	}
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(string(bytes.ToValidUTF8(jsonscan.Text(value), []byte("\uFFFD")))) // a string always encodes
	return bytes.TrimSpace(b.Bytes())
}
