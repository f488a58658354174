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
	"shardstream/internal/text"
	"shardstream/stream"
)

// This file tries a mapping's filters on a stream's newest records, and explains why they would drop some.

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
func (c *mappingCreateCmd) dryRun(e *cli.Env, client *kinesis.Client, source string) error {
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
		trial.Records++
		if verdict == pump.Passes {
			trial.Passed++
			return nil
		}
		trial.Filtered++
		for _, cause := range causes {
			if reasons[cause] == nil {
				reasons[cause] = &filterReason{filterCause: cause}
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
		fmt.Fprintln(w, "warning:", warning)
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
