package mirror

import (
	"context"
	"slices"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/internal/loss"
	"shardstream/internal/parallel"
)

// The gateway refuses each promotion that has a loss. The command also checks all mirrors before it promotes the first one,
// and adds the losses that concern no single mirror.

// sourceCheckWidth bounds the parallel checks of sources.
const sourceCheckWidth = 8

// checkSources checks the source of each mirror, and updates the mirrors' coverage.
func checkSources(ctx context.Context, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) []mirrorcheck.SourceCheck {
	checks := make([]mirrorcheck.SourceCheck, len(mirrors))
	parallel.Each(mirrors, sourceCheckWidth, func(i int, m *mirrorcheck.Mirror) {
		checks[i] = api.Mirror{Client: client, Name: m.Stream}.CheckSource(ctx)
		if checks[i].Coverage != nil {
			m.Coverage = checks[i].Coverage
		}
	})
	return checks
}

// reviewPlanned checks the sources, and fails if a risk that matters is not accepted. late has the unfinished comparisons.
func (p *sitePromotion) reviewPlanned(e *cli.Env, late []drillRow, matters func(mirrorcheck.Risk) bool) (notes []string, _ error) {
	mirrors := slices.DeleteFunc(slices.Clone(p.mirrors), func(m *mirrorcheck.Mirror) bool { return m.State == mirrorcheck.MirrorPromoting })
	var losses []loss.Loss
	for i, check := range checkSources(e.Ctx, p.client, mirrors) {
		name := mirrors[i].Stream
		losses = append(losses, mirrorcheck.OfStream(name, check.Losses())...)
		for _, note := range check.Notes() {
			notes = append(notes, name+": "+note)
		}
	}
	return notes, p.checkLosses(e, append(losses, lossesOf(append(p.risks(e, p.client, mirrors), late...), matters)...))
}

// reviewForced fails if a source works, and its promotion has a loss that is not accepted.
//
// If one stream of a role is unavailable, that role's site counts as lost. Its other streams are promoted too, although they may
// still take puts, because an application must not be split between the sites.
func (p *sitePromotion) reviewForced(e *cli.Env) error {
	checks := make([]mirrorcheck.SourceCheck, len(p.names))
	var mu sync.Mutex // guards p.lostRoles and e.Stderr
	parallel.Each(p.mirrors, sourceCheckWidth, func(i int, m *mirrorcheck.Mirror) {
		mu.Lock()
		skips := p.givesUpSource(m) // each probe of a lost site can take its whole timeout
		mu.Unlock()
		if skips {
			return
		}
		check, err := api.Mirror{Client: p.client, Name: m.Stream}.ProbeSource(e.Ctx)
		if err != nil {
			return // this says nothing about the source, and the gateway checks again
		}
		checks[i] = check
		mu.Lock()
		defer mu.Unlock()
		if check.IsLost() && !p.lostRoles[m.Role] {
			p.lostRoles[m.Role] = true
			printLines(e, "note:", m.Stream+": the source counts as lost: "+check.Error)
		}
	})

	var losses []loss.Loss
	var fenced []*mirrorcheck.Mirror
	for i, m := range p.mirrors {
		// The gateway refuses these even if the source is lost, so the command must stop before it has promoted the other streams.
		losses = append(losses, mirrorcheck.OfStream(m.Stream, m.PolicyLosses())...)
		if p.givesUpSource(m) || checks[i].Gone {
			continue
		}
		losses = append(losses, mirrorcheck.OfStream(m.Stream, checks[i].Losses())...)
		if checks[i].Responds && !checks[i].Unfenced && checks[i].Error == "" {
			fenced = append(fenced, m)
		}
	}
	// A source that responds and is fenced is not lost, so --force does not excuse the risks of a planned promotion.
	if len(fenced) > 0 {
		losses = append(losses, lossesOf(p.risks(e, p.client, fenced), mirrorcheck.Risk.AffectsPlannedPromotion)...)
	}
	return p.checkLosses(e, losses)
}

// givesUpSource reports whether a forced promotion treats a mirror's source as lost, and so accepts whatever the mirror lacks.
func (p *sitePromotion) givesUpSource(m *mirrorcheck.Mirror) bool {
	return p.Force && (p.lostRoles[m.Role] || slices.Contains(p.AcceptLoss, mirrorcheck.LossUnfenced))
}

func (p *sitePromotion) checkLosses(e *cli.Env, losses []loss.Loss) error {
	if err := checkMirrorLosses(losses, p.AcceptLoss); err != nil {
		return p.refuse(e, []mirrorFailure{}, err)
	}
	return nil
}

func lossesOf(rows []drillRow, matters func(mirrorcheck.Risk) bool) (losses []loss.Loss) {
	for _, r := range rows {
		if !matters(r.Risk) {
			continue
		}
		l := r.Loss()
		if r.Stream != "" {
			l.Cause = r.Stream + ": " + l.Cause
		}
		losses = append(losses, l)
	}
	return losses
}
