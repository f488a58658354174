package use

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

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
