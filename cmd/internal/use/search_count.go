package use

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"

	"shardstream/cmd/internal/cli"
	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
)

// maxCountedBytes bounds the memory for the values of search --count-by. It suffices for about three million ids.
const maxCountedBytes = 256 << 20

// countReport is the result of search --count-by.
type countReport struct {
	Field   string       `json:"field"`
	Records int64        `json:"records"`
	Values  []valueCount `json:"values"`
	Missing int64        `json:"missing"` // records that lack the field, or are not JSON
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
	h, err := recordfilter.NewHistogram(*c.CountBy, maxCountedBytes)
	if err != nil {
		return cli.Usagef("--count-by: %w", err)
	}
	if err := c.search(e, h); err != nil {
		return err
	}
	r := countReport{Field: h.Field(), Records: h.Records, Missing: h.Missing, Values: make([]valueCount, 0, len(h.Values))}
	for value, count := range h.Values {
		r.Values = append(r.Values, valueCount{json.RawMessage(value), *count})
	}
	slices.SortFunc(r.Values, func(a, b valueCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), bytes.Compare(a.Value, b.Value))
	})
	if c.JSON || c.Format == "json" {
		return cli.PrintJSON(e.Stdout, r)
	}
	return r.print(e.Stdout)
}

// print writes the table without a tabwriter, which is too slow for a million rows.
func (r countReport) print(out io.Writer) error {
	highest := r.Missing
	if len(r.Values) > 0 {
		highest = max(highest, r.Values[0].Count)
	}
	w, width := bufio.NewWriterSize(out, 64<<10), max(len("COUNT"), len(strconv.FormatInt(highest, 10)))
	fmt.Fprintf(w, "%-*s  VALUE\n", width, "COUNT")
	for _, v := range r.Values {
		fmt.Fprintf(w, "%-*d  %s\n", width, v.Count, text.Printable(v.Value))
	}
	if r.Missing > 0 {
		fmt.Fprintf(w, "%-*d  (missing)\n", width, r.Missing)
	}
	return w.Flush()
}
