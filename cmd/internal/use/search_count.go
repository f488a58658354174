package use

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/input"
	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
	"shardstream/stream"
)

// These limits bound the memory of search --count-by.
const (
	maxCountedValues = 10_000
	maxCountedBytes  = 1 << 10 // of one value
)

// A histogram is the result of search --count-by.
type histogram struct {
	Field   string       `json:"field"`
	Records int64        `json:"records"`
	Values  []valueCount `json:"values"`
	Missing int64        `json:"missing"` // records that lack the field, or are not JSON
	Other   int64        `json:"other"`   // occurrences of values beyond the limits

	path   jsonmatch.Path
	index  map[string]int // into Values, until they are sorted
	sample recordfilter.Sample
}

type valueCount struct {
	Value json.RawMessage `json:"value"`
	Count int64           `json:"count"`
}

// countBy runs the search, and prints how often each value of a field occurs in the matches.
func (c *SearchCmd) countBy(e *cli.Env) error {
	if c.Follow || c.Continue != "" {
		return cli.Usagef("--count-by can't be used with --follow or --continue")
	}
	path, err := jsonmatch.ParsePath(*c.CountBy)
	if err != nil {
		return cli.Usagef("--count-by: %w", err)
	}
	h := &histogram{Field: *c.CountBy, Values: []valueCount{}, path: path, index: map[string]int{}}
	err = c.search(e, h.add)
	if e.Ctx.Err() != nil {
		return errors.New("interrupted before all records were counted")
	}
	if err != nil {
		return err
	}
	slices.SortFunc(h.Values, func(a, b valueCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), bytes.Compare(a.Value, b.Value))
	})
	err = cli.JSONFlag{JSON: c.JSON || c.Format == "json"}.Print(e, h, h.show)
	h.warn(e)
	return err
}

func (h *histogram) add(_ string, r stream.Record) error {
	h.Records++
	h.sample.Add(r.Data)
	found := false
	for value := range h.path.All(r.Data) {
		found = true
		h.count(value)
	}
	if !found {
		h.Missing++
	}
	return nil
}

func (h *histogram) count(value []byte) {
	if len(value) > maxCountedBytes {
		h.Other++
		return
	}
	value = normalizeJSON(value)
	switch i, known := h.index[string(value)]; {
	case known:
		h.Values[i].Count++
	case len(h.Values) < maxCountedValues:
		h.index[string(value)] = len(h.Values)
		h.Values = append(h.Values, valueCount{value, 1})
	default:
		h.Other++
	}
}

// normalizeJSON returns a compact copy of a valid value. Equal strings get the same escapes.
func normalizeJSON(value []byte) []byte {
	var b bytes.Buffer
	if !jsonscan.IsString(value) {
		_ = json.Compact(&b, value) // the value is valid
		return b.Bytes()
	}
	return input.AppendString(nil, bytes.ToValidUTF8(jsonscan.Text(value), []byte("\uFFFD")))
}

func (h *histogram) show(w io.Writer) {
	fmt.Fprintln(w, "COUNT\tVALUE")
	for _, v := range h.Values {
		fmt.Fprintf(w, "%d\t%s\n", v.Count, text.Printable(v.Value))
	}
	if h.Other > 0 {
		fmt.Fprintf(w, "%d\t(other)\n", h.Other)
	}
	if h.Missing > 0 {
		fmt.Fprintf(w, "%d\t(missing)\n", h.Missing)
	}
}

// warn reports values beyond the limits, and a field that no record has.
func (h *histogram) warn(e *cli.Env) {
	if h.Other > 0 {
		fmt.Fprintf(e.Stderr, "warning: --count-by lists only the first %s distinct values of up to %s each, "+
			"so a frequent value may be counted as other; narrow the search\n", text.Count(maxCountedValues), text.Bytes(maxCountedBytes))
	}
	hasField, err := recordfilter.New(recordfilter.Conditions{Where: h.Field})
	if err != nil || h.Missing < h.Records {
		return
	}
	for _, sentence := range hasField.Explain(e.Ctx, &h.sample, true) {
		fmt.Fprintln(e.RawStderr(), text.Printable([]byte(sentence)))
	}
}
