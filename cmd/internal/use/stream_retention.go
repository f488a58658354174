package use

import (
	"errors"
	"fmt"
	"time"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/metadata"
	"shardstream/stream"
)

type streamRetentionCmd struct {
	settingFlags
	Time    string  `arg:"" optional:"" help:"How long to keep records, from 1h to 100y in whole hours."`
	MaxSize *string `env:"-" placeholder:"SIZE" help:"Also delete the oldest records whenever one copy of all shards exceeds this size, such as 500GiB. 'off' removes the limit."`
	cli.ConfirmFlag
}

func (streamRetentionCmd) Help() string {
	return `A shorter retention or a lower size limit deletes the older records permanently, so the command asks first.
A size limit needs the permission DeleteStream, or access to the brokers. A retention below 24h needs that permission too.
A year (y) has 365 days. AWS allows only 24h to 365d.

Examples:
  shardstream stream retention orders
  shardstream stream retention orders 7d
  shardstream stream retention ledger 10y
  shardstream stream retention orders 24h --yes
  shardstream stream retention clicks --max-size 500GiB`
}

// retentionRow is what --json prints after a change of only the size limit.
type retentionRow struct {
	Name     string `json:"name"`
	Hours    uint32 `json:"retentionHours"`
	MaxBytes int64  `json:"maxBytes"`
}

func (r retentionRow) String() string {
	line := fmt.Sprintf("stream %s keeps records for %s", r.Name, retentionText(int(r.Hours)))
	if r.MaxBytes > 0 {
		line += ", up to " + values.FormatSize(r.MaxBytes)
	}
	return line
}

// parseRetention returns a retention period in hours.
func parseRetention(period string) (int32, error) {
	keep, err := values.Duration(period)
	if err != nil {
		return 0, err
	}
	if keep%time.Hour != 0 || !stream.Retentions.Contains(int64(keep/time.Hour)) {
		return 0, errors.New("want whole hours from 1h to 100y")
	}
	return int32(keep / time.Hour), nil
}

func (c *streamRetentionCmd) Run(e *cli.Env) error {
	hours, err := parseRetention(c.Time)
	if err != nil && c.Time != "" {
		return cli.Usagef("%s: %v", c.Time, err)
	}
	limit, err := c.limit()
	if err != nil {
		return err
	}
	if c.MaxSize != nil && c.Time == "" {
		row, err := c.setMaxSize(e, limit)
		if err != nil {
			return err
		}
		return c.Printf(e, row, "%s", row)
	}
	s, err := c.find(e)
	if err == nil && c.Time != "" {
		err = c.setHours(e, s, hours)
	}
	if err != nil {
		return err
	}
	if c.MaxSize != nil { // last, so that a refused command sets no limit
		if _, err := c.setMaxSize(e, limit); err != nil {
			return fmt.Errorf("the time is set, but not the size limit: %w", err)
		}
	}
	overview, _ := s.Overview(e.Ctx) // AWS and gateways without a console report no size limit
	if overview.MaxBytesWaits {
		noteWaitingLimit(e, overview.Name, overview.MaxBytes)
	}
	row := struct {
		settingsRow
		MaxBytes int64 `json:"maxBytes,omitempty"`
	}{settingsRowOf(s), overview.MaxBytes}
	return c.Printf(e, row, "%s", retentionRow{row.Name, row.Retention, row.MaxBytes})
}

func (c *streamRetentionCmd) setHours(e *cli.Env, s *sdk.Stream, hours int32) error {
	if hours < *s.RetentionPeriodHours {
		loss := fmt.Sprintf("Stream %s at %s keeps records for %s. This deletes those older than %s permanently",
			*s.StreamName, c.Endpoint, retentionText(int(*s.RetentionPeriodHours)), retentionText(int(hours)))
		if target := control.TargetOf(e.Ctx, s); target.Unknown == nil { // AWS and gateways without a console report neither sizes nor consumers
			amounts, _ := previewDeletion(e, control.Gateway{Client: s.Client()}, target, lag.Deletion{RetentionHours: hours})
			loss += amounts
		}
		if err := c.Confirm(e, loss, "yes"); err != nil {
			return err
		}
	}
	return s.SetRetention(e.Ctx, hours)
}

// limit returns the bytes of --max-size, or 0.
func (c *streamRetentionCmd) limit() (int64, error) {
	if c.MaxSize == nil || values.Word(*c.MaxSize) == "off" {
		return 0, nil
	}
	limit, err := values.Size(*c.MaxSize)
	if err != nil || limit < metadata.MinMaxBytes {
		return 0, cli.Usagef("--max-size %q: want a size of at least 1MiB, such as 500GiB, or off", *c.MaxSize)
	}
	return limit, nil
}

func (c *streamRetentionCmd) setMaxSize(e *cli.Env, limit int64) (row retentionRow, err error) {
	cluster, s, err := c.open(e)
	if err != nil {
		return row, err
	}
	if metadata.Tightens(s.MaxBytes, limit) {
		amounts, _ := previewDeletion(e, cluster, s, lag.Deletion{MaxBytes: limit})
		loss := fmt.Sprintf("Whenever stream %s at %s exceeds %s, this permanently deletes its oldest records, even unread ones",
			s.Name, cluster.Address(), text.Bytes(limit))
		if err := c.Confirm(e, loss+amounts, "yes"); err != nil {
			return row, err
		}
	}
	err = cluster.SetMaxSize(e.Ctx, s, limit)
	return retentionRow{s.Name, s.RetentionHours, limit}, err
}

// noteWaitingLimit explains a size limit that a mirror shows, but does not enforce.
func noteWaitingLimit(e *cli.Env, name string, limit int64) {
	fmt.Fprintf(e.Stderr, "note: this mirror's size limit waits for the promotion; to enforce it now, run "+
		"'shardstream stream retention %s --max-size %s'\n", name, values.FormatSize(limit))
}
