package use

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
	"shardstream/internal/text"
	"shardstream/stream"
)

// filterTrial is the result of 'mapping create --dry-run'.
type filterTrial struct {
	Stream   string          `json:"stream"`
	Records  int             `json:"records"`
	Passed   int             `json:"passed"`
	Filtered int             `json:"filtered"`
	Reasons  []*filterReason `json:"reasons"`
	Warnings []string        `json:"warnings"`
}

// filterCause is why the filter with a number, from 1, does not match.
type filterCause struct {
	Filter int `json:"filter"`
	pump.Cause
}

// filterReason counts the dropped records with one cause. Each dropped record has one cause for each filter.
type filterReason struct {
	filterCause
	Records int    `json:"records"`
	Example string `json:"example"` // the sequence number of the newest record
}

// dryRun tries the filters on the stream's newest records. It reads them as any client does, with the caller's rights.
func (c *mappingCreateCmd) dryRun(e *cli.Env, client *kinesis.Client, source string, from sdk.Position) error {
	filters, err := pump.ParseFilters(c.Filter)
	if err := cmp.Or(err, filters.Check()); err != nil {
		return fmt.Errorf("--filter: %w", err)
	}
	trial := filterTrial{Reasons: []*filterReason{}, Warnings: []string{}}
	if trial.Stream, err = sdk.StreamName(e.Ctx, client, source); err != nil {
		return err
	}
	reasons := map[filterCause]*filterReason{}
	var scratch []byte
	tail := &sdk.Tail{
		Client: client, Endpoint: c.Endpoint, Stream: trial.Stream, From: sdk.Latest, Last: cmp.Or(c.Last, 1000), NoFollow: true,
		Limit: 10_000, GiveUpAfter: 30 * time.Second, Log: e.Stderr,
	}
	tail.Visit = func(sequence string, r stream.Record) error {
		var causes []filterCause
		verdict, err := filters.Explain(e.Ctx, r, &scratch, func(c pump.Cause) { causes = append(causes, filterCause{len(causes) + 1, c}) })
		if trial.Records++; verdict == pump.Passes {
			trial.Passed++
			return nil
		}
		trial.Filtered++
		for _, cause := range causes {
			if reasons[cause] == nil {
				reasons[cause] = &filterReason{filterCause: cause}
				warnOfStringField(e.RawStderr(), filters[cause.Filter-1].Fields, cause, r.Data)
			}
			reasons[cause].Records++
			reasons[cause].Example = sequence
		}
		return err
	}
	if err := tail.Run(e.Ctx, io.Discard); err != nil {
		return fmt.Errorf("a dry run reads the stream's records: %w", err)
	}
	trial.Reasons = slices.AppendSeq(trial.Reasons, maps.Values(reasons))
	slices.SortFunc(trial.Reasons, func(a, b *filterReason) int {
		return cmp.Or(a.Filter-b.Filter, b.Records-a.Records, cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Member, b.Member))
	})
	switch {
	case trial.Records == 0:
		trial.Warnings = append(trial.Warnings, "the stream has no records to try: put some, and repeat the dry run")
	case trial.Passed == 0:
		trial.Warnings = append(trial.Warnings, "the function would get none of these records")
	}
	// A user may try filters before the function exists, so a refusal is only a warning.
	if err := c.rehearse(e, client, trial.Stream, from); err != nil {
		trial.Warnings = append(trial.Warnings, "the creation would fail: "+c.explain(err).Error())
	}
	// A rehearsal names another source, so it meets no existing mapping. A dry run needs no right to list them.
	existing, _ := sdk.ListMappings(e.Ctx, client, trial.Stream)
	for _, m := range existing {
		if m.Function() == c.Function && !strings.Contains(m.EventSourceArn, "/consumer/") {
			trial.Warnings = append(trial.Warnings, "the creation would fail: the function has a mapping of this stream; "+
				"change it with 'shardstream mapping update "+m.UUID+"'")
		}
	}
	return c.Print(e, trial, trial.show)
}

func (t filterTrial) show(w io.Writer) {
	fmt.Fprintf(w, "%s of the newest %s of %s would pass. Nothing was created.\n",
		text.Count(t.Passed), text.Plural(t.Records, "record"), t.Stream)
	if len(t.Reasons) > 0 {
		fmt.Fprintln(w, "\nFILTER\tDROPS\tBECAUSE\tEXAMPLE")
	}
	for _, r := range t.Reasons {
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", r.Filter, text.Count(r.Records), r.because(), r.Example)
	}
	for _, warning := range t.Warnings {
		fmt.Fprintln(w, "warning:", cli.Advice(w, warning))
	}
}

func (c filterCause) because() string {
	switch member := text.Printable([]byte(c.Member)); {
	case c.Kind == pump.CauseNotJSON:
		return "the data is not JSON"
	case c.Kind == pump.CauseGzip:
		return "the data is gzip, which filters do not decode"
	case c.Kind == pump.CauseAggregate:
		return "the data is a KPL aggregate, which filters do not open"
	case c.Kind == pump.CauseMissing:
		return member + " is missing"
	case strings.HasSuffix(member, "$or"):
		return "no alternative of " + member + " matches"
	default:
		return member + " differs"
	}
}

// warnOfStringField warns if a filter has dropped a record because of a string in a field where no string can match.
func warnOfStringField(w io.Writer, fields []jsonmatch.Field, cause filterCause, data []byte) {
	name, isData := strings.CutPrefix(cause.Member, "data.")
	ignoresType := func(f jsonmatch.Field) bool {
		return f.Path == cause.Member && (f.TakesText || slices.Contains(f.Operators, "exists"))
	}
	if !isData || slices.ContainsFunc(fields, ignoresType) {
		return
	}
	value := jsonscan.Trim(data)
	for step := range strings.SplitSeq(name, ".") {
		value = jsonscan.Member(value, step)
	}
	if jsonscan.IsString(value) {
		fmt.Fprintf(w, "warning: the field %q has strings such as %.40q, but filter %d accepts no string there; "+
			"to store a CSV column as numbers, use put --numbers COLUMN\n", name, jsonscan.Text(value), cause.Filter)
	}
}
