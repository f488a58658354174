package mirror

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/internal/values"
)

type updateCmd struct {
	mirrorFlags
	AddLeases        []string       `env:"-" placeholder:"TABLE" group:"Lease tables:" help:"Also copy these lease tables, repeatable or comma-separated."`
	RemoveLeases     []string       `env:"-" placeholder:"TABLE" group:"Lease tables:" help:"Stop copying these lease tables. Their copies stay, and clients can write to them."`
	Replace          bool           `env:"-" group:"Lease tables:" help:"Let --add-leases replace a table that was released or exists here. This discards its checkpoints."`
	Rate             *string        `env:"-" placeholder:"SIZE" help:"How much the copy may read from each shard in a second, such as 512KiB, or default or unlimited."`
	Poll             *time.Duration `env:"-" placeholder:"DURATION" want:"200ms to 1m" help:"How often to ask each shard of the source for new records, from 200ms to 1m."`
	CoversRole       *bool          `env:"-" help:"Whether the status reports the role's streams that have no mirror: --covers-role=true or --covers-role=false."`
	Resume           bool           `env:"-" help:"Continue a broken mirror whose source has the copied history again."`
	AcceptLoss       []string       `env:"-" enum:"plaintext,policies" placeholder:"LOSS" group:"Encryption and policies:" help:"Stop following the source's encryption (plaintext), or its resource policies and deregistered consumers (policies). The latter also removes the source's Denies of puts or reads for the whole account."`
	FollowProtection bool           `env:"-" group:"Encryption and policies:" help:"Follow the source's encryption and resource policies again, after --accept-loss."`
	cli.ConfirmFlag
}

func (updateCmd) Help() string {
	return `Settings without a flag stay as they are, and the command is idempotent. Before you use --replace, stop the table's
application in this cluster. The command then asks for 'yes'.

Examples:
  shardstream mirror update orders --add-leases shipping --rate 512KiB
  shardstream mirror update orders --add-leases billing --replace`
}

func (c *updateCmd) Run(e *cli.Env) error {
	change, err := c.change()
	if err != nil {
		return err
	}
	m, err := c.find(e, c.Name)
	if err != nil {
		return err
	}
	if c.Replace {
		action := fmt.Sprintf("This replaces the checkpoints in %s at %s with those of the source", cli.Cell(strings.Join(change.AddLeases, ", ")), c.Endpoint)
		if err := c.Confirm(e, action, "yes"); err != nil {
			return err
		}
	}
	var updated mirrorRow
	var removed, warnings []string
	err = c.await(e, m, "has not confirmed the update", func(ctx context.Context, m api.Mirror) (err error) {
		if c.changesProtection() { // it comes first, because a Deny of the source can refuse the other changes
			updated.Mirror, removed, err = m.Exempt(ctx, c.AcceptLoss, c.FollowProtection)
		}
		if err == nil && c.changesSettings() {
			updated.Mirror, warnings, err = m.Update(ctx, change)
		}
		return err
	})
	printLines(e, "warning:", append(removed, warnings...)...)
	if err != nil {
		return err
	}
	return c.Print(e, updated, func(w io.Writer) {
		cli.Advisef(w, "updated mirror %s; to wait for the copy: shardstream mirror status %[1]s --wait\n", m.Name)
	})
}

func (c *updateCmd) changesSettings() bool {
	return len(c.AddLeases)+len(c.RemoveLeases) > 0 || c.Rate != nil || c.Poll != nil || c.CoversRole != nil || c.Resume
}

func (c *updateCmd) changesProtection() bool {
	return len(c.AcceptLoss) > 0 || c.FollowProtection
}

func (c *updateCmd) change() (mirrorcheck.Change, error) {
	change := mirrorcheck.Change{
		AddLeases: trimTableNames(c.AddLeases), RemoveLeases: trimTableNames(c.RemoveLeases),
		Replace: c.Replace, CoversRole: c.CoversRole, Resume: c.Resume,
	}
	switch {
	case c.Replace && len(c.AddLeases) == 0:
		return change, cli.Usagef("--replace needs --add-leases")
	case !c.changesSettings() && !c.changesProtection():
		return change, cli.Usagef("nothing to change: give --add-leases, --remove-leases, --rate, --poll, --covers-role, --resume, " +
			"--accept-loss or --follow-protection")
	}
	if c.Poll != nil {
		change.PollMs = new(c.Poll.Milliseconds())
	}
	if c.Rate != nil {
		rate, err := parseMirrorRate(*c.Rate)
		if err != nil {
			return change, err
		}
		change.ShardRate = &rate
	}
	return change, nil
}

func trimTableNames(names []string) (trimmed []string) {
	for _, name := range names {
		trimmed = append(trimmed, strings.TrimSpace(name))
	}
	return trimmed
}

// minMirrorRate catches a number that lacks its unit.
const minMirrorRate = 1 << 10

// parseMirrorRate returns the value of --rate as Mirror.shard_rate has it: bytes a second, 0 for the default, or -1 for no limit.
func parseMirrorRate(text string) (int64, error) {
	switch values.Word(text) {
	case "default":
		return 0, nil
	case "unlimited":
		return -1, nil
	}
	rate, err := values.Size(text)
	if err != nil || rate < minMirrorRate {
		return 0, cli.Usagef("--rate %q: want a size of at least 1KiB, such as 512KiB, or default or unlimited", text)
	}
	return rate, nil
}
