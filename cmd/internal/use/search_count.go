package use

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"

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
		r.Values = append(r.Values, valueCount{json.RawMessage(value), count})
	}
	slices.SortFunc(r.Values, func(a, b valueCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), bytes.Compare(a.Value, b.Value))
	})
	err = cli.JSONFlag{JSON: c.JSON || c.Format == "json"}.Print(e, r, r.show)
	for _, sentence := range h.Explain(e.Ctx, true) {
		fmt.Fprintln(e.RawStderr(), text.Printable([]byte(sentence)))
	}
	return err
}

func (r countReport) show(w io.Writer) {
	fmt.Fprintln(w, "COUNT\tVALUE")
	for _, v := range r.Values {
		fmt.Fprintf(w, "%d\t%s\n", v.Count, text.Printable(v.Value))
	}
	if r.Missing > 0 {
		fmt.Fprintf(w, "%d\t(missing)\n", r.Missing)
	}
}
