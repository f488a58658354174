package use

import (
	"fmt"
	"io"
	"net/http"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/text"
	"shardstream/internal/usage"
)

// UsageCmd is `shardstream usage`.
type UsageCmd struct {
	connect.EndpointFlags
	cli.JSONFlag
}

func (UsageCmd) Help() string {
	return `STORED is the size of one copy of a stream's records, after compression, and counts for the stream's owner. WRITTEN and READ count
data and partition keys at all gateways, for the caller's tenant. If the caller has no tenant, they count for the stream's owner.
GROWTH predicts how STORED changes in the next 24 hours, at the rate of the last 15 minutes.

The brokers keep WRITTEN and READ in memory, so the period begins at the start of the longest-running broker. For a calendar month,
query the metrics: see docs/deploy/quotas.md. The command needs an unrestricted access key.

Examples:
  shardstream usage
  shardstream usage --json | jq '.tenants'`
}

func (c *UsageCmd) Run(e *cli.Env) error {
	var report usage.Report
	if err := c.CallConsole(e, http.MethodGet, "usage", nil, &report); err != nil {
		return err
	}
	err := c.Print(e, report, func(w io.Writer) {
		fmt.Fprintf(w, "Written and read from %s to %s.\n\n", text.Time(report.FromMs), text.Time(report.ToMs))
		fmt.Fprintln(w, "TENANT\tSTORED\tWRITTEN\tREAD\tGROWTH")
		for _, r := range report.Tenants {
			fmt.Fprintf(w, "%s\t%s\n", cli.Dash(r.Tenant), usageCells(r))
		}
		fmt.Fprintln(w, "\nTENANT\tSTREAM\tSTORED\tWRITTEN\tREAD\tGROWTH")
		for _, r := range report.Streams {
			fmt.Fprintf(w, "%s\t%s\t%s\n", cli.Dash(r.Tenant), r.Stream, usageCells(r))
		}
	})
	if err == nil && report.Problem != "" {
		return fmt.Errorf("the stored bytes may be wrong, because %s: see 'shardstream cluster status'", report.Problem)
	}
	return err
}

func usageCells(r usage.Row) string {
	return text.Bytes(r.StoredBytes) + "\t" + text.Bytes(r.WrittenBytes) + "\t" + text.Bytes(r.ReadBytes) + "\t" + growthCell(r.GrowthBytes)
}

func growthCell(bytes *int64) string {
	switch {
	case bytes == nil:
		return "-"
	case *bytes < 0:
		return "-" + text.Bytes(-*bytes)
	}
	return "+" + text.Bytes(*bytes)
}
