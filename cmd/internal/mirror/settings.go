package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/metadata"
)

// This file has the steps that --with-settings adds to `mirror create`.

// selectStreams returns the streams for which to make a plan: those of the role, or the one that the command names.
func (c *createCmd) selectStreams(e *cli.Env, client *kinesis.Client) ([]mirrorcheck.RoleStream, error) {
	if c.All {
		return api.TrackRoleStreams(e.Ctx, client, c.Role, c.DryRun)
	}
	named := mirrorcheck.RoleStream{Source: c.Name}
	switch local, err := sdk.FindStream(e.Ctx, client, c.Name); {
	case errors.Is(err, sdk.ErrNoStream):
	case err != nil:
		return nil, err
	case aws.ToBool(local.IsMirror):
		named.Mirror = c.Name
	default:
		named.Taken = true
	}
	return []mirrorcheck.RoleStream{named}, nil
}

// protector returns a function that turns on deletion protection with the same access as `stream protect`.
func (c *createCmd) protector(e *cli.Env) func(context.Context, string) error {
	open := sync.OnceValues(func() (control.Cluster, error) { return control.Open(e, &c.ClusterFlags) })
	return func(ctx context.Context, name string) error {
		cluster, err := open()
		if err != nil {
			return err
		}
		return cluster.Protect(ctx, name, true)
	}
}

// sizeLimitLosses returns the records that copied size limits would delete.
func (c *createCmd) sizeLimitLosses(e *cli.Env, client *kinesis.Client, plan []plannedMirror) (losses []loss.Loss, _ error) {
	for _, p := range plan {
		if p.Action != exists || p.settings == nil || p.settings.NewSizeLimit == 0 {
			continue // a new mirror gets only records that its source has kept
		}
		s, err := sdk.FindStream(e.Ctx, client, p.Stream)
		if err != nil {
			return nil, err
		}
		losses = append(losses, copiedLimitLosses(e, control.Gateway{Client: client}, control.TargetOf(e.Ctx, s), p.settings.NewSizeLimit)...)
	}
	return losses, nil
}

// copiedLimitLosses returns a loss if a size limit may delete records of a mirror now.
func copiedLimitLosses(e *cli.Env, cluster control.Cluster, s *control.Target, limit int64) []loss.Loss {
	if !metadata.Tightens(s.MaxBytes, limit) {
		return nil
	}
	d := lag.Deletion{MaxBytes: limit}
	p := cluster.Preview(e.Ctx, s, d)
	if p.Deleted.Records == 0 && !p.Deleted.Partial {
		return nil
	}
	control.WarnOfLosses(e, cluster, p)
	return []loss.Loss{loss.Named(mirrorcheck.LossLimit, "the source's size limit of %s permanently deletes the oldest records of mirror %s. %s. "+
		"To keep them, first run 'shardstream stream protect %[2]s'", text.Bytes(limit), s.Name, control.AmountsText(p, d))}
}

// copySettings runs once all mirrors exist, because a mapping can send its failure records to any of them.
func (c *createCmd) copySettings(e *cli.Env, client *kinesis.Client, plan []plannedMirror) []mirrorFailure {
	return c.eachMirror(e, client, streamsOf(plan), createWidth, "configured", func(ctx context.Context, i int, m api.Mirror) (err error) {
		p := &plan[i]
		if p.settings == nil {
			return nil
		}
		p.settings.Mirror = m
		if c.DryRun {
			err = p.settings.Preview()
		} else {
			err = p.settings.CopyAll(ctx)
		}
		p.Copied, p.warnings = p.settings.Copied, append(p.warnings, p.settings.Warnings...)
		return err
	})
}

func (c *createCmd) printCopied(w io.Writer, plan []plannedMirror) {
	header := "\nMIRROR\tCOPIED\n"
	if c.DryRun {
		header = "\nMIRROR\tWOULD COPY\n"
	}
	for _, p := range plan {
		for _, item := range p.Copied {
			fmt.Fprintf(w, "%s%s\t%s\n", header, p.Stream, cli.Cell(item))
			header = ""
		}
	}
}

func (r mirrorRow) printDifferences(line func(name, value string)) {
	for _, d := range r.Differences {
		line("differs", d.Title())
		line("do", d.Fix)
	}
	if r.SettingsUnknown != "" {
		line("settings", "unknown: "+r.SettingsUnknown)
	}
	if r.TagsUnknown {
		line("tags", "unknown: the role's key needs the permissions ListTagsForResource and lambda:ListTags")
	}
	if len(r.UnassignedTables) > 0 {
		line("not copied", "tables without a checkpoint of any stream: "+strings.Join(r.UnassignedTables, ", "))
	}
}
