package mirror

import (
	"context"
	"io"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// This file has `mirror create` for one mirror. With --all or --with-settings, the command continues in create_all.go.

type createCmd struct {
	mirrorOrAllFlags
	All     bool          `env:"-" help:"Create the missing mirrors of all streams that the role may read, and report new streams from then on."`
	Role    string        `required:"" env:"-" placeholder:"NAME" help:"Name or ARN of the role in the gateway's --delivery-roles that has the source's address and credentials."`
	Source  string        `env:"-" placeholder:"NAME" group:"The copy:" help:"Name or ARN of the stream at the source (default: the mirror's name)."`
	From    string        `default:"trim-horizon" aliases:"since" env:"-" placeholder:"POSITION" group:"The copy:" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
	Poll    time.Duration `default:"1s" env:"-" placeholder:"DURATION" want:"200ms to 1m" group:"The copy:" help:"How often to ask each shard of the source for new records, from 200ms to 1m (${default})."`
	Leases  []string      `env:"-" placeholder:"TABLE" help:"Lease tables to copy with their checkpoints, repeatable or comma-separated. Up to 20."`
	KMSKey  string        `name:"kms-key" env:"-" placeholder:"ID" group:"The copy:" help:"Encrypt the copy with this key of the mirror's cluster (default: the name of the source's key, if the source is encrypted)."`
	Rate    string        `default:"default" env:"-" placeholder:"SIZE" group:"The copy:" help:"Bytes per second to read from each shard of the source: a size, unlimited, or default, which leaves room for other consumers."`
	Replace bool          `env:"-" group:"Failback:" help:"Replace a fenced stream of the same name. The mirror keeps its tags, policy and consumers."`
	DryRun  bool          `env:"-" help:"With --all, --replace or --with-settings, change nothing, and show what the command would create and discard."`

	WithSettings bool   `env:"-" help:"Copy the settings of a Shardstream source, and create its consumers as standbys. Also updates existing mirrors."`
	SaveDiverged string `env:"-" placeholder:"DIR" group:"Failback:" help:"With --replace, save the records that the source lacks in this directory. Also replaces protected streams, whose mirrors stay protected."`
	cli.LossFlag
	cli.ConfirmFlag
}

func (createCmd) Help() string {
	return `The gateway checks the source and the tables first, so a wrong name or a role that can't read them fails the command. The copy
continues after the command has ended. Each poll counts towards the source's limit of five reads a second for each shard.

A mirror has the encryption of its source, or is not created. If it can't have the source's access restrictions, it copies the
records but withholds them from readers, and replaces no stream. To get a copy without that protection, add
--accept-loss plaintext or --accept-loss policies.

With --all, each mirror also copies the lease tables that a Shardstream source reports. You can run it again at any time.
With --all or --with-settings, the command changes nothing if a mirror is broken, or if a copied size limit would delete records.
With --replace, it changes nothing if only this cluster has some records, or if this site was promoted later than the source.
It names each loss for --accept-loss, and asks for 'yes' before an accepted loss removes records.
--save-diverged writes the records that the source lacks to DIR/STREAM.jsonl, unencrypted, for 'put --format export'. Those from
before the source's oldest one go to DIR/older, unless you add --accept-loss older. Another run adds only what the files lack.
Until the mirror has caught up, and for --keep-deleted, 'stream undelete --undo-replace' brings the old stream back.

Examples:
  shardstream mirror create orders --role aws-prod --leases billing,shipping
  shardstream mirror create trial --role aws-prod --source orders --from 1h
  shardstream mirror create --all --role site-a --with-settings
  shardstream mirror create --all --role site-b --with-settings --replace --save-diverged diverged`
}

func (c *createCmd) Run(e *cli.Env) error {
	settings, err := c.settings(e)
	if err != nil {
		return err
	}
	if c.All || c.WithSettings {
		return c.createAll(e, settings)
	}
	m, err := c.find(e, c.Name)
	if err != nil {
		return err
	}
	if c.Replace {
		plan := []plannedMirror{{Stream: m.Name, Action: replaces}}
		if err := c.await(e, m, "is not compared with its source", func(ctx context.Context, m api.Mirror) (err error) {
			plan[0].Discards, err = m.Compare(ctx, settings)
			return err
		}); err != nil {
			return err
		}
		if err := c.confirmPlan(e, m.Client, plan, nil); err != nil {
			return err
		}
		if c.DryRun {
			return c.printPlan(e, plan, nil)
		}
		settings = plan[0].accepting(settings)
	}
	var made mirrorRow
	var warnings []string
	if err := c.await(e, m, "is not known to exist", func(ctx context.Context, m api.Mirror) (err error) {
		made.Mirror, warnings, err = m.Create(ctx, settings)
		return err
	}); err != nil {
		return err
	}
	printLines(e, "warning:", warnings...)
	return c.Print(e, made, func(w io.Writer) {
		cli.Advisef(w, "created mirror %s of %s, with %s; to wait for the copy: shardstream mirror status %[1]s --wait\n",
			m.Name, cli.Cell(made.Source), text.Plural(len(made.Tables), "lease table"))
		made.printTroubles(cli.DetailLines(w))
	})
}

func (c *createCmd) settings(e *cli.Env) (s mirrorcheck.Request, err error) {
	if err := c.checkFlags(); err != nil {
		return s, err
	}
	rate, err := parseMirrorRate(c.Rate)
	if err != nil {
		return s, err
	}
	from, err := cli.ParseFrom(c.From)
	s = mirrorcheck.Request{
		Role: c.Role, Source: c.Source, Latest: from.Latest, FromMs: max(0, from.At.UnixMilli()), Leases: trimTableNames(c.Leases),
		PollMs: c.Poll.Milliseconds(), KMSKey: c.KMSKey, ShardRate: rate, CoversRole: c.All, Replace: c.Replace,
		WithRanges: c.SaveDiverged != "", KeepProtection: c.SaveDiverged != "", Consent: loss.Consent{AcceptLoss: c.AcceptLoss},
	}
	return s, err
}

func (c *createCmd) checkFlags() error {
	if err := c.checkName(c.All); err != nil {
		return err
	}
	switch {
	case !c.All && !cli.ValidName(c.Name):
		return cli.Usagef("%q: a mirror's name has 1 to 128 letters, digits, _ . or -; --source takes the source's ARN", c.Name)
	case c.All && (c.Source != "" || len(c.Leases) > 0):
		return cli.Usagef("--all takes neither --source nor --leases: add a table to its mirror with 'shardstream mirror update'")
	case c.SaveDiverged != "" && !c.Replace:
		return cli.Usagef("--save-diverged needs --replace")
	case c.DryRun && !c.All && !c.Replace && !c.WithSettings:
		return cli.Usagef("--dry-run needs --all, --replace or --with-settings")
	}
	return nil
}
