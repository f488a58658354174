package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

const (
	// promoteWidth bounds the parallel promotions. Each one mostly waits for a quiet source.
	promoteWidth = 128
	// refusalGrace is how long the other mirrors have to report their refusals after the first one.
	refusalGrace = 5 * time.Second
)

// sitePromotion is one run of `mirror promote --all`.
type sitePromotion struct {
	*mirrorPromoteCmd
	client  *kinesis.Client
	mirrors []*mirrorcheck.Mirror
	names   []string
	sinceMs []int64         // for each mirror: when the wait for its source began, or 0
	warned  map[string]bool // the lines that were printed
}

func (c *mirrorPromoteCmd) promoteAll(e *cli.Env) error {
	client, list, err := c.selected(e)
	if err != nil {
		return err
	}
	p := &sitePromotion{mirrorPromoteCmd: c, client: client, mirrors: list.Mirrors, sinceMs: make([]int64, len(list.Mirrors)), warned: map[string]bool{}}
	for _, m := range list.Mirrors {
		p.names = append(p.names, m.Stream)
	}
	loss := fmt.Sprintf("This permanently ends the copy of %s at %s", text.Plural(len(p.names), "mirror"), c.Endpoint)
	if c.Force {
		err = c.ask(e, loss+". The records that they lack stay at their sources; --dry-run lists them", "yes")
	} else {
		err = p.prepare(e, list, loss)
	}
	if err != nil {
		return err
	}
	return p.promote(e)
}

// prepare warns, asks, and waits until every mirror can be promoted, so that no application is split between the sites.
func (p *sitePromotion) prepare(e *cli.Env, list sdk.MirrorList, loss string) error {
	if err := p.checkAll(e, false); err != nil {
		return err
	}
	late, err := p.awaitComparisons(e, p.client, list.Mirrors)
	if err != nil {
		return err
	}
	for _, r := range append(p.risks(e, p.client, list), late...) {
		if r.AffectsPlannedPromotion() {
			p.warnOnce(e, r.Stream, r.String())
		}
	}
	if err := p.ask(e, loss, "yes"); err != nil {
		return err
	}
	if err := p.checkAll(e, true); err != nil {
		return err
	}
	return p.checkAll(e, true) // a mirror that was ready early may have failed while the command waited for another
}

// checkAll reports the mirrors that can't be promoted, and fails if there is one. With wait, it waits until all are ready.
func (p *sitePromotion) checkAll(e *cli.Env, wait bool) error {
	refused, refuse := context.WithCancel(context.Background())
	defer refuse()
	failures := p.eachMirror(e, p.client, p.names, promoteWidth, "checked", func(ctx context.Context, i int, m sdk.Mirror) error {
		if status := p.mirrors[i]; status.State == mirrorcheck.MirrorBroken {
			return fmt.Errorf("the mirror is broken: %q. See 'shardstream mirror status %s'", status.Broken, m.Name)
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(refused, cancel)()
		ready, err := m.CheckReady(ctx, p.sinceMs[i], wait)
		switch {
		case errors.Is(err, context.Canceled) && refused.Err() != nil:
			return nil
		case err != nil:
			time.AfterFunc(refusalGrace, refuse)
		case wait || p.Yes: // the producers may run until the user has confirmed
			p.sinceMs[i] = ready.SinceMs
		}
		return err
	})
	if len(failures) == 0 {
		return nil
	}
	err := p.print(e, []promotionRow{}, failures)
	return cmp.Or(err, fmt.Errorf("nothing was promoted, because %w", reportFailures(e, failures, len(p.names), "ready")))
}

func (p *sitePromotion) promote(e *cli.Env) error {
	rows := make([]promotionRow, len(p.names))
	failures := p.eachMirror(e, p.client, p.names, promoteWidth, "promoted", func(ctx context.Context, i int, m sdk.Mirror) error {
		promotion, err := m.Promote(ctx, p.sinceMs[i], p.Force, p.NewShards)
		if err == nil {
			rows[i] = promotionRow{m.Name, promotion}
		}
		return err
	})
	rows = slices.DeleteFunc(rows, func(r promotionRow) bool { return r.Stream == "" })
	for _, r := range rows {
		for _, warning := range p.warningsOf(r) {
			p.warnOnce(e, r.Stream, warning)
		}
	}
	for _, m := range p.mirrors {
		for _, r := range coverageRisks(m) {
			p.warnOnce(e, "", r.String())
		}
	}
	return cmp.Or(p.print(e, rows, failures), reportFailures(e, failures, len(p.names), "promoted"))
}

// warnOnce prints a warning, unless it has appeared before the prompt. stream may be empty.
func (p *sitePromotion) warnOnce(e *cli.Env, stream, warning string) {
	if stream != "" {
		warning = stream + ": " + warning
	}
	if !p.warned[warning] {
		p.warned[warning] = true
		fmt.Fprintln(e.Stderr, "warning:", cell(warning))
	}
}

func (p *sitePromotion) print(e *cli.Env, rows []promotionRow, failures []mirrorFailure) error {
	return p.Print(e, map[string]any{"promoted": rows, "failed": failures}, func(w io.Writer) {
		fmt.Fprintf(w, "%d of %d streams are promoted, and take puts\n", len(rows), len(p.names))
		fmt.Fprint(w, "\nSTREAM\tLAG\tSHARD\tLAST COPIED SEQUENCE NUMBER\n")
		for _, r := range rows {
			for _, s := range r.Shards {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.Stream, r.lagText(), cell(s.Shard), cell(s.LastSequenceNumber))
			}
		}
	})
}
