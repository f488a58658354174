package mirror

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
)

type promoteCmd struct {
	mirrorOrAllFlags
	All    bool   `env:"-" help:"Promote all mirrors, in parallel."`
	Role   string `env:"-" placeholder:"NAME" help:"With --all, promote only the mirrors of this role."`
	Force  bool   `env:"-" help:"Promote although the source is lost. Records and checkpoints that were not copied yet stay there."`
	DryRun bool   `env:"-" help:"Change nothing, and report what a forced promotion would lose or redeliver now."`
	cli.LossFlag
	cli.ConfirmFlag
}

func (promoteCmd) Help() string {
	return `Fence the source first. The command asks for 'yes', and waits until the source has received no record for 10
seconds. Then it releases all lease tables, starts the standby consumers, opens the shards for puts, and prints each shard's
last copied sequence number. If the source still receives records or does not respond, the mirror stays as it is.
A promotion can't be undone. To see the numbers again, repeat the command with the stream's name.

The command changes nothing if the source is not fenced, or if the promotion would leave records, streams or consumers behind,
or process records twice. It names each loss for --accept-loss. --all promotes nothing until every mirror is ready.

It also changes nothing if a Deny blocks puts or reads for the whole account, or can't be evaluated, even if the source is lost.
--accept-loss policies removes what a Deny blocks for the whole account. All other restrictions stay in force.

--force accepts the other losses if the source does not serve all its shards. With --all, that covers all mirrors of the same role.
To treat a running source as lost, add --accept-loss unfenced.

--dry-run is the failover drill. It waits up to 25 seconds for a new comparison of each consumer with the source. It exits
with 1 if a failover would cost more than the usual lag of a healthy mirror, or if a check could not run.

Examples:
  shardstream mirror promote orders
  shardstream mirror promote --all --dry-run
  shardstream mirror promote --all --yes
  shardstream mirror promote --all --force --yes --json > last-copied.json`
}

func (c *promoteCmd) Run(e *cli.Env) error {
	if err := c.checkName(c.All); err != nil {
		return err
	}
	switch {
	case c.Role != "" && !c.All:
		return cli.Usagef("--role needs --all")
	case c.DryRun:
		return c.drill(e)
	case c.All:
		p, err := c.prepare(e)
		if err != nil {
			return err
		}
		return p.promote(e)
	}
	m, err := c.find(e, c.Name)
	if err != nil {
		return err
	}
	request, err := c.prepareOne(e, m)
	if err != nil {
		return err
	}
	var result promotionRow
	if err := c.await(e, m, "has not confirmed the promotion", func(ctx context.Context, m api.Mirror) (err error) {
		result, err = promoteMirror(ctx, m, request)
		return err
	}); err != nil {
		return err
	}
	printLines(e, "warning: "+m.Name+":", result.Warnings...)
	return c.Print(e, result, result.print)
}

// selected returns the mirrors that the command names. It fails if there is none, because the endpoint may be the wrong site's.
func (c *promoteCmd) selected(e *cli.Env) (*kinesis.Client, []*mirrorcheck.Mirror, error) {
	var one api.Mirror
	var err error
	if c.All {
		one.Client, err = c.Gateway(e.Ctx)
	} else {
		one, err = c.find(e, c.Name)
	}
	if err != nil {
		return nil, nil, err
	}
	mirrors, err := sdk.ListMirrors(e.Ctx, one.Client)
	if err != nil {
		return nil, nil, err
	}
	mirrors = slices.DeleteFunc(mirrors, func(m *mirrorcheck.Mirror) bool {
		hasName := c.All || m.Stream == one.Name
		hasRole := c.Role == "" || m.Role == c.Role || strings.HasSuffix(m.Role, ":role/"+c.Role)
		return !hasName || !hasRole
	})
	if len(mirrors) == 0 {
		return nil, nil, fmt.Errorf("%s has no such mirror that your access key may describe; see 'shardstream mirror list'. "+
			"If a stream is promoted already, 'shardstream mirror promote NAME' shows the result again", c.Endpoint)
	}
	return one.Client, mirrors, nil
}

func (c *promoteCmd) request() mirrorcheck.Wait {
	return mirrorcheck.Wait{Force: c.Force, KeepShards: new(true), Consent: loss.Consent{AcceptLoss: c.AcceptLoss}}
}

// prepareOne checks and asks before the promotion of one mirror, and returns its request.
func (c *promoteCmd) prepareOne(e *cli.Env, m api.Mirror) (mirrorcheck.Wait, error) {
	_, err := m.Status(e.Ctx)
	switch sdk.CallCode(err) {
	// The stream may be promoted already. The request then only returns the earlier result, so it needs no confirmation.
	case api.NotAMirror:
		return c.request(), nil
	case "AccessDeniedException": // the promotion does not need the permission to describe, and the gateway checks its losses
		return c.request(), c.Confirm(e, fmt.Sprintf("This permanently ends the copy of mirror %s at %s", m.Name, c.Endpoint), "yes")
	case "ResourceNotFoundException":
		return mirrorcheck.Wait{}, err
	}
	p, err := c.prepare(e)
	if err != nil {
		return mirrorcheck.Wait{}, err
	}
	return p.requestFor(0), nil
}

// promotionRow is a promotion as --json prints it.
type promotionRow struct {
	Stream string                   `json:"stream"`
	Shards []mirrorcheck.LastRecord `json:"shards"`
	// Only the response that begins a promotion has these fields. They are nil if they are unknown.
	Released []string            `json:"released"`
	Gaps     *uint64             `json:"gaps"`
	Before   *mirrorcheck.Mirror `json:"before,omitempty"` // the mirror's last status
	Warnings []string            `json:"warnings,omitempty"`
	// KeptShards is false if the promotion has replaced the open shards.
	KeptShards bool `json:"keptShards"`
}

func promoteMirror(ctx context.Context, m api.Mirror, in mirrorcheck.Wait) (promotionRow, error) {
	s, err := m.Promote(ctx, in)
	if err != nil {
		return promotionRow{}, err
	}
	return promotionRow{m.Name, s.Shards, s.Released, s.Gaps, s.Before, s.Warnings, s.KeptShards}, nil
}

func (r promotionRow) print(w io.Writer) {
	fmt.Fprintf(w, "stream %s is promoted, and takes puts\n", r.Stream)
	if r.Released == nil {
		fmt.Fprintln(w, "note: an earlier request has promoted it; if you did not expect that, check --endpoint")
	}
	fmt.Fprint(w, "\nSHARD\tLAST COPIED SEQUENCE NUMBER\n")
	for _, s := range r.Shards {
		fmt.Fprintf(w, "%s\t%s\n", cli.Cell(s.Shard), cli.Cell(s.Number))
	}
	if r.Released != nil {
		gaps := "unknown, because the lease store has not answered"
		if r.Gaps != nil {
			gaps = gapsText(*r.Gaps)
		}
		fmt.Fprintf(w, "\nreleased tables: %s\ngaps: %s\n", cmp.Or(strings.Join(r.Released, ", "), "none"), gaps)
	}
	if r.Before != nil {
		fmt.Fprintf(w, "lag: %s\n", r.lagText())
	}
}

func (r promotionRow) lagText() string {
	if r.Before == nil {
		return "unknown"
	}
	return mirrorRow{r.Before}.lagText()
}
