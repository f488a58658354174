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

// sitePromotion is one run of `mirror promote --all`. A strict promotion of one mirror shares its preparation.
type sitePromotion struct {
	*mirrorPromoteCmd
	client  *kinesis.Client
	list    sdk.MirrorList
	names   []string
	sinceMs []int64 // for each mirror: when the wait for its source began, or 0
	log     *promotionLog
}

func (c *mirrorPromoteCmd) promoteAll(e *cli.Env) error {
	p, err := c.prepare(e, newPromotionLog(e))
	if err != nil {
		return err
	}
	return p.promote(e)
}

// prepare runs all steps before the promotion of the selected mirrors.
func (c *mirrorPromoteCmd) prepare(e *cli.Env, log *promotionLog) (*sitePromotion, error) {
	client, list, err := c.selected(e, log)
	if err != nil {
		return nil, err
	}
	p := &sitePromotion{mirrorPromoteCmd: c, client: client, list: list, sinceMs: make([]int64, len(list.Mirrors)), log: log}
	for _, m := range list.Mirrors {
		p.names = append(p.names, m.Stream)
	}
	loss := fmt.Sprintf("This permanently ends the copy of %s at %s", text.Plural(len(p.names), "mirror"), c.Endpoint)
	if c.Force {
		return p, p.prepareForced(e, loss)
	}
	return p, p.preparePlanned(e, loss)
}

func (p *sitePromotion) prepareForced(e *cli.Env, loss string) error {
	if p.Strict {
		if err := p.review(e, nil, mirrorcheck.Risk.NeedsWarning); err != nil {
			return err
		}
	}
	return p.ask(e, loss+". The records that they lack stay at their sources; --dry-run lists them", "yes")
}

// preparePlanned warns, asks, and waits until every mirror can be promoted, so that no application is split between the sites.
func (p *sitePromotion) preparePlanned(e *cli.Env, loss string) error {
	if err := p.checkAll(e, false); err != nil {
		return err
	}
	late, err := p.awaitComparisons(e, p.client, p.list.Mirrors)
	if err != nil {
		return err
	}
	if err := p.review(e, late, mirrorcheck.Risk.AffectsPlannedPromotion); err != nil {
		return err
	}
	if err := p.ask(e, loss, "yes"); err != nil {
		return err
	}
	if err := p.checkAll(e, true); err != nil {
		return err
	}
	if p.Strict {
		if err := p.reviewAfterWait(e); err != nil {
			return err
		}
	}
	return p.checkAll(e, true) // a mirror that was ready early may have failed while the command waited for another
}

// checkAll reports the mirrors that can't be promoted, and fails if there is one. With wait, it waits until all are ready.
func (p *sitePromotion) checkAll(e *cli.Env, wait bool) error {
	refused, refuse := context.WithCancel(context.Background())
	defer refuse()
	failures := p.eachMirror(e, p.client, p.names, promoteWidth, "checked", func(ctx context.Context, i int, m sdk.Mirror) error {
		if status := p.list.Mirrors[i]; status.State == mirrorcheck.MirrorBroken {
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
	return p.refuse(e, failures, reportFailures(e, failures, len(p.names), "ready"))
}

// refuse ends a command that has promoted nothing.
func (p *sitePromotion) refuse(e *cli.Env, failures []mirrorFailure, cause error) error {
	if p.All {
		if err := p.print(e, []promotionRow{}, failures); err != nil {
			return err
		}
	}
	return fmt.Errorf("nothing was promoted, because %w", cause)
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
		p.log.warn(r.Stream, p.warningsOf(r)...)
	}
	for _, m := range p.list.Mirrors {
		for _, r := range coverageRisks(m) {
			p.log.warn("", r.String())
		}
	}
	return cmp.Or(p.print(e, rows, failures), reportFailures(e, failures, len(p.names), "promoted"))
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
