package mirror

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
	"shardstream/cmd/internal/mirror/api"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

const (
	// promoteWidth bounds the parallel promotions. Each one mostly waits for a quiet source.
	promoteWidth = 128
	// refusalGrace is how long the other mirrors have to report their refusals after the first one.
	refusalGrace = 5 * time.Second
)

// sitePromotion is one run of `mirror promote --all`. The promotion of one mirror shares its preparation.
type sitePromotion struct {
	*promoteCmd
	client  *kinesis.Client
	mirrors []*mirrorcheck.Mirror
	names   []string
	sinceMs []int64 // for each mirror: when the wait for its source began, or 0
	// lostRoles has the roles with a source that a forced promotion has found unavailable.
	lostRoles map[string]bool
}

// prepare runs all steps before the promotion of the selected mirrors.
func (c *promoteCmd) prepare(e *cli.Env) (*sitePromotion, error) {
	client, mirrors, err := c.selected(e)
	if err != nil {
		return nil, err
	}
	p := &sitePromotion{promoteCmd: c, client: client, mirrors: mirrors, sinceMs: make([]int64, len(mirrors))}
	p.lostRoles = make(map[string]bool)
	for _, m := range mirrors {
		p.names = append(p.names, m.Stream)
	}
	if c.Force {
		return p, p.prepareForced(e)
	}
	return p, p.preparePlanned(e)
}

// requestFor returns the request for the mirror with an index.
func (p *sitePromotion) requestFor(i int) mirrorcheck.Wait {
	in := p.request()
	in.SinceMs = p.sinceMs[i]
	if p.givesUpSource(p.mirrors[i]) {
		in.AcceptLoss = append(slices.Clone(in.AcceptLoss), mirrorcheck.LossUnfenced)
	}
	return in
}

// action describes the promotion for the question.
func (p *sitePromotion) action() string {
	mirrors := text.Plural(len(p.names), "mirror")
	if !p.All {
		mirrors = "mirror " + p.names[0] + ", whose lag is " + mirrorRow{p.mirrors[0]}.lagText() + ","
	}
	action := fmt.Sprintf("This permanently ends the copy of %s at %s", mirrors, p.Endpoint)
	if p.Force {
		action += ". Records that are not copied yet stay at the source"
	}
	return action
}

func (p *sitePromotion) prepareForced(e *cli.Env) error {
	if err := p.reviewForced(e); err != nil {
		return err
	}
	if err := p.Confirm(e, p.action(), "yes"); err != nil {
		return err
	}
	return p.checkAll(e, true)
}

// preparePlanned checks, asks, and waits until every mirror can be promoted, so that no application is split between the sites.
func (p *sitePromotion) preparePlanned(e *cli.Env) error {
	if err := p.checkAll(e, false); err != nil {
		return err
	}
	late, err := p.awaitComparisons(e, p.client, p.mirrors)
	if err != nil {
		return err
	}
	notes, err := p.reviewPlanned(e, late, mirrorcheck.Risk.AffectsPlannedPromotion)
	printLines(e, "note:", notes...)
	if err != nil {
		return err
	}
	if err := p.Confirm(e, p.action(), "yes"); err != nil {
		return err
	}
	if err := p.checkAll(e, true); err != nil {
		return err
	}
	if err := refreshMirrors(e, p.client, p.mirrors); err != nil {
		return err
	}
	if _, err := p.reviewPlanned(e, nil, mirrorcheck.Risk.IsLoss); err != nil { // the source may have got a new stream during the wait
		return err
	}
	return p.checkAll(e, true) // a mirror that was ready early may have failed while the command waited for another
}

// checkAll reports the mirrors that can't be promoted, and fails if there is one. With wait, it waits until all are ready. One
// refusal decides the result, so refusalGrace later it cancels the checks that still wait, and does not count those as
// failures.
func (p *sitePromotion) checkAll(e *cli.Env, wait bool) error {
	refused, refuse := context.WithCancel(context.Background())
	defer refuse()
	failures := p.eachMirror(e, p.client, p.names, promoteWidth, "checked", func(ctx context.Context, i int, m api.Mirror) error {
		switch status := p.mirrors[i]; {
		// A lost source leaves nothing to wait for. But the gateway must check a mirror with policy losses, because accepting
		// those needs further permissions.
		case p.givesUpSource(status) && len(status.PolicyLosses()) == 0:
			return nil
		case status.State == mirrorcheck.MirrorBroken && !p.Force:
			return fmt.Errorf("the mirror is broken: %q. See 'shardstream mirror status %s'", status.Broken, m.Name)
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(refused, cancel)()
		ready, err := m.CheckReady(ctx, p.requestFor(i), wait)
		switch {
		case errors.Is(err, context.Canceled) && refused.Err() != nil:
			return nil
		case err != nil:
			time.AfterFunc(refusalGrace, refuse)
		// Later requests continue this wait for a quiet source. A wait that began before the user's confirmation does not
		// count, because the producers may run until then.
		case wait || p.Yes:
			p.sinceMs[i] = ready.SinceMs
		}
		return err
	})
	if len(failures) == 0 {
		return nil
	}
	return p.refuse(e, failures, p.explain(e, failures))
}

// explain returns the error for mirrors that are not ready. If the gateway has only found losses, one error names them all.
func (p *sitePromotion) explain(e *cli.Env, failures []mirrorFailure) error {
	if !p.All {
		return failures[0].cause
	}
	var losses []loss.Loss
	for _, f := range failures {
		refusal, isLoss := errors.AsType[*loss.Error](f.cause)
		if !isLoss {
			return fmt.Errorf("nothing was promoted, because %w", reportFailures(e, failures, len(p.names), "ready"))
		}
		losses = append(losses, refusal.Losses...)
	}
	return &loss.Error{Losses: losses}
}

// refuse ends a command that has promoted nothing.
func (p *sitePromotion) refuse(e *cli.Env, failures []mirrorFailure, cause error) error {
	if p.All {
		return cmp.Or(p.print(e, []promotionRow{}, failures), cause)
	}
	return cause
}

func (p *sitePromotion) promote(e *cli.Env) error {
	rows := make([]promotionRow, len(p.names))
	failures := p.eachMirror(e, p.client, p.names, promoteWidth, "promoted", func(ctx context.Context, i int, m api.Mirror) (err error) {
		rows[i], err = promoteMirror(ctx, m, p.requestFor(i))
		return err
	})
	rows = slices.DeleteFunc(rows, func(r promotionRow) bool { return r.Stream == "" })
	for _, r := range rows {
		printLines(e, "warning: "+r.Stream+":", r.Warnings...)
	}
	for _, r := range p.siteRisks(e, p.client, p.mirrors) {
		printLines(e, "warning:", r.String())
	}
	return cmp.Or(p.print(e, rows, failures), reportFailures(e, failures, len(p.names), "promoted"))
}

func (p *sitePromotion) print(e *cli.Env, rows []promotionRow, failures []mirrorFailure) error {
	return p.Print(e, map[string]any{"promoted": rows, "failed": failures}, func(w io.Writer) {
		fmt.Fprintf(w, "%d of %d streams are promoted, and take puts\n", len(rows), len(p.names))
		fmt.Fprint(w, "\nSTREAM\tLAG\tSHARD\tLAST COPIED SEQUENCE NUMBER\n")
		for _, r := range rows {
			for _, s := range r.Shards {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.Stream, r.lagText(), cli.Cell(s.Shard), cli.Cell(s.Number))
			}
		}
	})
}
