package use

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// MirrorCmd is `shardstream mirror`.
type MirrorCmd struct {
	Create  mirrorCreateCmd  `cmd:"" help:"Create a read-only stream that follows a stream on AWS or in another cluster."`
	List    mirrorListCmd    `cmd:"" help:"List the mirrors and their lag."`
	Status  mirrorStatusCmd  `cmd:"" aliases:"describe" help:"Show a mirror's state, lag, last error, gaps and lease tables."`
	Release mirrorReleaseCmd `cmd:"" help:"Copy a lease table a last time, and let clients write to it."`
	Promote mirrorPromoteCmd `cmd:"" help:"Finish the copy, and make the mirror an ordinary stream."`
}

func (MirrorCmd) Help() string {
	return `A mirror has its source's shard ids, sequence numbers and arrival times, so all checkpoints stay valid. The gateway's
--delivery-roles names the sources. These commands call the cluster of the mirror, never the source.
'shardstream stream delete' deletes a mirror.

Examples:
  shardstream mirror create orders --role aws-prod --leases billing
  shardstream mirror status orders --wait
  shardstream mirror promote orders`
}

// mirrorFlags name a mirror and its cluster, and bound the wait for it.
type mirrorFlags struct {
	Name string `arg:"" name:"mirror" help:"The mirror's name or ARN."`
	connect.ClusterFlags
	Timeout time.Duration `default:"20m" env:"-" want:"more than 0" help:"How long the command may wait (${default})."`
	cli.JSONFlag
}

func (f *mirrorFlags) find(e *cli.Env) (m sdk.Mirror, err error) {
	if name, _ := parseStreamARN(f.Name); !cli.ValidName(name) {
		return m, cli.Usagef("%q: want a stream's name or ARN", f.Name)
	}
	if m.Client, err = f.Gateway(e, cli.ByDefault); err == nil {
		m.Name, err = sdk.StreamName(e.Ctx, m.Client, f.Name)
	}
	return m, err
}

// await runs a call that waits for a mirror, and shows why it waits. An interrupted wait fails, so that a script does not
// move its clients too early. unfinished is the predicate for that error.
func (f *mirrorFlags) await(e *cli.Env, m sdk.Mirror, unfinished string, call func(context.Context, sdk.Mirror) error) error {
	ctx, cancel := context.WithTimeout(e.Ctx, f.Timeout)
	defer cancel()
	var reason atomic.Pointer[string]
	reason.Store(new("the gateway has not answered"))
	m.WaitsFor = func(why string) { reason.Store(new(cell(why))) }
	m.Warn = func(warning string) { fmt.Fprintln(e.Stderr, "warning:", warning) }
	began := time.Now()
	stop := text.Progress(e.Stderr, func(time.Duration) string {
		return fmt.Sprintf("%v: %.70s", time.Since(began).Round(time.Second), *reason.Load()) // a wrapped line can't be erased
	})
	err := call(ctx, m)
	if stop(); err != nil && ctx.Err() != nil {
		return fmt.Errorf("mirror %s %s after %v: %s. You can repeat the command",
			m.Name, unfinished, time.Since(began).Round(time.Second), strings.TrimSuffix(*reason.Load(), "."))
	}
	return err
}

type mirrorCreateCmd struct {
	mirrorFlags
	Role   string        `required:"" env:"-" placeholder:"NAME" help:"Name or ARN of the role in the gateway's --delivery-roles that has the source's address and keys."`
	Source string        `env:"-" placeholder:"NAME" help:"Name or ARN of the stream at the source (default: the mirror's name)."`
	From   string        `default:"trim-horizon" aliases:"since" env:"-" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
	Poll   time.Duration `default:"1s" env:"-" placeholder:"DURATION" want:"200ms to 1m" help:"How often to ask each shard of the source for new records, from 200ms to 1m (${default})."`
	Leases []string      `env:"-" placeholder:"TABLE" help:"Lease tables to copy with their checkpoints, repeatable or comma-separated. Up to 20."`
	KMSKey string        `name:"kms-key" env:"-" placeholder:"ID" help:"Encrypt the copy with this key of the mirror's cluster."`
}

func (mirrorCreateCmd) Help() string {
	return `The gateway checks the source and the tables first, so a missing right or a wrong name fails the command. The copy
continues after the command has ended. Each poll counts towards the source's limit of five reads a second for each shard.

Examples:
  shardstream mirror create orders --role aws-prod --leases billing,shipping
  shardstream mirror create trial --role aws-prod --source orders --from 1h`
}

func (c *mirrorCreateCmd) Run(e *cli.Env) error {
	settings, err := c.settings()
	if err != nil {
		return err
	}
	m, err := c.find(e)
	if err != nil {
		return err
	}
	if len(settings.Leases) > 0 && (settings.Latest || settings.FromMs > 0) {
		fmt.Fprintf(e.Stderr, "warning: with --from %s the mirror lacks older records, so a consumer with an older checkpoint skips them\n",
			c.From)
	}
	var made mirrorRow
	if err := c.await(e, m, "is not known to exist", func(ctx context.Context, m sdk.Mirror) (err error) {
		made.Mirror, err = m.Create(ctx, settings)
		return err
	}); err != nil {
		return err
	}
	return c.Print(e, made, func(w io.Writer) {
		fmt.Fprintf(w, "created mirror %s of %s, with %s; to wait for the copy: shardstream mirror status %[1]s --wait\n",
			m.Name, cell(made.Source), text.Plural(len(made.Tables), "lease table"))
		made.printTroubles(detailLines(w))
	})
}

func (c *mirrorCreateCmd) settings() (s sdk.MirrorSettings, err error) {
	if !cli.ValidName(c.Name) {
		return s, cli.Usagef("%q: a mirror's name has 1 to 128 letters, digits, _ . or -; --source takes the source's ARN", c.Name)
	}
	from, err := parsePosition(c.From)
	s = sdk.MirrorSettings{
		Role: c.Role, Source: c.Source, Latest: from == sdk.Latest, FromMs: max(0, from.Time().UnixMilli()),
		PollMs: c.Poll.Milliseconds(), KMSKey: c.KMSKey,
	}
	for _, table := range c.Leases {
		s.Leases = append(s.Leases, strings.TrimSpace(table))
	}
	return s, err
}

type mirrorReleaseCmd struct {
	mirrorFlags
	Table string `arg:"" help:"Name of the lease table."`
	Force bool   `env:"-" help:"Keep the table as it is, without a last copy. Use this if the source's table is gone."`
}

func (mirrorReleaseCmd) Help() string {
	return `Stop the table's application at the source first. After the release, start the application with this cluster's
endpoint: it continues at its checkpoints, and the mirror continues to copy records. A release can't be undone.

Examples:
  shardstream mirror release orders billing`
}

func (c *mirrorReleaseCmd) Run(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	if err := c.await(e, m, "has not confirmed the release", func(ctx context.Context, m sdk.Mirror) error {
		return m.Release(ctx, c.Table, c.Force)
	}); err != nil {
		return err
	}
	return c.Printf(e, map[string]any{"stream": m.Name, "released": []string{c.Table}},
		"released table %s of mirror %s: clients can now write to it", cell(c.Table), m.Name)
}

type mirrorPromoteCmd struct {
	mirrorFlags
	Force bool `env:"-" help:"Do not wait for the source. Records and checkpoints that were not copied yet stay there."`
	yesFlag
}

func (mirrorPromoteCmd) Help() string {
	return `Stop the source's producers first. The command asks for 'yes', and waits until the source has taken no record for 10
seconds. Then it releases all lease tables, replaces each open shard with a new one, and prints each shard's last copied
sequence number. If the source still takes records or does not answer, the command fails and changes nothing.
A promotion can't be undone. To see the numbers again, repeat the command.

Examples:
  shardstream mirror promote orders
  shardstream mirror promote orders --force --yes --json > last-copied.json`
}

func (c *mirrorPromoteCmd) Run(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	if err := c.confirm(e, m); err != nil {
		return err
	}
	result := promotionRow{Stream: m.Name}
	if err := c.await(e, m, "has not confirmed the promotion", func(ctx context.Context, m sdk.Mirror) (err error) {
		result.Promotion, err = m.Promote(ctx, c.Force)
		return err
	}); err != nil {
		return err
	}
	return c.Print(e, result, result.print)
}

// confirm asks the user, unless the stream is not a mirror. Then a promotion only repeats its result, or fails.
func (c *mirrorPromoteCmd) confirm(e *cli.Env, m sdk.Mirror) error {
	if c.Yes {
		return nil
	}
	loss := fmt.Sprintf("This ends the copy of mirror %s at %s for good", m.Name, c.Endpoint)
	status, err := m.Status(e.Ctx)
	switch code := sdk.CallCode(err); {
	case code == sdk.NotAMirror:
		return nil
	case err != nil && code != "AccessDeniedException": // the promotion does not need the right to describe
		return err
	case c.Force && err == nil:
		loss += fmt.Sprintf(". Its lag is %s, and the records that it lacks stay at the source", mirrorRow{status}.lagText())
	case c.Force:
		loss += ". The records that it lacks stay at the source"
	}
	return c.ask(e, loss, "yes")
}

// promotionRow is a promotion as --json prints it.
type promotionRow struct {
	Stream string `json:"stream"`
	sdk.Promotion
}

func (r promotionRow) print(w io.Writer) {
	fmt.Fprintf(w, "stream %s is promoted, and takes puts\n", r.Stream)
	if r.Released == nil {
		fmt.Fprintln(w, "note: an earlier request has promoted it; if you did not expect that, check --endpoint")
	}
	fmt.Fprint(w, "\nSHARD\tLAST COPIED SEQUENCE NUMBER\n")
	for _, s := range r.Shards {
		fmt.Fprintf(w, "%s\t%s\n", cell(s.Shard), cell(s.LastSequenceNumber))
	}
	if r.Released != nil {
		gaps := "unknown, because the lease store has not answered"
		if r.Gaps != nil {
			gaps = gapsText(*r.Gaps)
		}
		fmt.Fprintf(w, "\nreleased tables: %s\ngaps: %s\n", cmp.Or(strings.Join(r.Released, ", "), "none"), gaps)
	}
}
