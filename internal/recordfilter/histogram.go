package recordfilter

import (
	"bytes"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
)

const (
	// valueCost is about the memory of a counted value in bytes, apart from its text.
	valueCost = 64
	// batchBytes is the size of the values that a Counter collects before it locks its histogram.
	batchBytes = 16 << 10
)

// Counts tell how often each value of a JSON field occurs.
type Counts struct {
	Records int64 `json:"records"`
	Missing int64 `json:"missing"` // records that lack the field, or are not JSON
	// Values has the counts by the value as compact JSON. They are pointers, because an assignment would copy the key.
	Values map[string]*int64 `json:"values"`
	// Overflow means that Values lacks some values, because they needed too much memory.
	Overflow bool `json:"overflow,omitempty"`
}

// A Histogram counts the values of a field. Several goroutines can count at once, each with its own Counter.
// Read Counts only after they have flushed.
type Histogram struct {
	path     jsonmatch.Path
	maxBytes int64
	size     atomic.Int64

	mu sync.Mutex // serializes the changes of Counts
	Counts
}

// NewHistogram returns a histogram of the field at a JSON path, whose values may need about maxBytes of memory.
func NewHistogram(field string, maxBytes int64) (*Histogram, error) {
	path, err := jsonmatch.ParsePath(field)
	if err != nil {
		return nil, err
	}
	return &Histogram{Counts: Counts{Values: map[string]*int64{}}, path: path, maxBytes: maxBytes}, nil
}

// Field returns the path of the field.
func (h *Histogram) Field() string { return h.path.String() }

// Size returns about how many bytes of memory the values need.
func (h *Histogram) Size() int64 { return h.size.Load() }

// Add counts the values in a record's data.
func (h *Histogram) Add(data []byte) {
	c := h.NewCounter()
	c.Add(data)
	c.Flush()
}

// Merge adds the counts of another histogram of the same field.
func (h *Histogram) Merge(c Counts) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Records += c.Records
	h.Missing += c.Missing
	h.Overflow = h.Overflow || c.Overflow
	for value, n := range c.Values {
		if n != nil {
			h.countLocked([]byte(value), *n)
		}
	}
}

func (h *Histogram) countLocked(value []byte, n int64) {
	switch count := h.Values[string(value)]; {
	case count != nil:
		*count += n
	case h.size.Add(int64(len(value)+valueCost)) > h.maxBytes:
		h.Overflow = true
	default:
		h.Values[string(value)] = new(n)
	}
}

// A Counter adds the records of one goroutine to a histogram, in batches.
type Counter struct {
	histogram        *Histogram
	records, missing int64
	values           []byte // each ends with a line feed, which compact JSON lacks
}

func (h *Histogram) NewCounter() *Counter { return &Counter{histogram: h} }

// Add counts the values in a record's data. The histogram may lack them until Flush.
func (c *Counter) Add(data []byte) {
	found := false
	for value := range c.histogram.path.All(data) {
		found = true
		c.values = append(append(c.values, normalize(value)...), '\n')
		if len(c.values) >= batchBytes {
			c.Flush()
		}
	}
	c.records++
	if !found {
		c.missing++
	}
}

// Flush moves the counts to the histogram.
func (c *Counter) Flush() {
	h := c.histogram
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Records += c.records
	h.Missing += c.missing
	for line := range bytes.Lines(c.values) {
		h.countLocked(line[:len(line)-1], 1)
	}
	c.records, c.missing, c.values = 0, 0, c.values[:0]
}

// normalize returns a valid JSON value without spaces, and a string with only the necessary escapes.
func normalize(value []byte) []byte {
	switch {
	case jsonscan.IsObject(value) || jsonscan.IsArray(value):
		var b bytes.Buffer
		_ = json.Compact(&b, value) // the value is valid
		return bytes.ToValidUTF8(b.Bytes(), []byte("\uFFFD"))
	case !slices.ContainsFunc(value, func(c byte) bool { return c == '\\' || c > '~' }):
		return value
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(string(bytes.ToValidUTF8(jsonscan.Text(value), []byte("\uFFFD")))) // a string always encodes
	return bytes.TrimSpace(b.Bytes())
}
