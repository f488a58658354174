package use

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
)

// sourceCheckWidth bounds the parallel checks of sources.
const sourceCheckWidth = 8

// promotionLog prints each warning and note of a promotion once, although several steps can find it.
type promotionLog struct {
	out      io.Writer
	printed  map[string]bool
	warnings int
}

func newPromotionLog(e *cli.Env) *promotionLog {
	return &promotionLog{out: e.Stderr, printed: make(map[string]bool)}
}

// warn prints warnings about a stream, or about no single stream if that is empty.
func (l *promotionLog) warn(stream string, warnings ...string) {
	l.warnings += l.print("warning:", stream, warnings)
}

// print returns the number of new lines.
func (l *promotionLog) print(level, stream string, lines []string) (count int) {
	for _, line := range lines {
		if stream != "" {
			line = stream + ": " + line
		}
		if !l.printed[line] {
			l.printed[line] = true
			fmt.Fprintln(l.out, level, cell(line))
			count++
		}
	}
	return count
}

func (l *promotionLog) reportSource(stream string, check mirrorcheck.SourceCheck) {
	l.warn(stream, check.Warnings()...)
	l.print("note:", stream, check.Notes())
}

// checkSources checks the source of each mirror, and updates the mirrors' coverage.
func checkSources(ctx context.Context, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) []mirrorcheck.SourceCheck {
	checks := make([]mirrorcheck.SourceCheck, len(mirrors))
	parallel.Each(mirrors, sourceCheckWidth, func(i int, m *mirrorcheck.Mirror) {
		checks[i] = sdk.Mirror{Client: client, Name: m.Stream}.CheckSource(ctx)
		if checks[i].Coverage != nil {
			m.Coverage = checks[i].Coverage
		}
	})
	return checks
}

// review checks the sources, and warns about the risks that matter. With --strict, it fails if there has been any warning.
func (p *sitePromotion) review(e *cli.Env, late []drillRow, matters func(mirrorcheck.Risk) bool) error {
	for i, check := range checkSources(e.Ctx, p.client, p.list.Mirrors) {
		p.log.reportSource(p.names[i], check)
	}
	for _, r := range append(p.risks(e, p.client, p.list), late...) {
		if matters(r.Risk) {
			p.log.warn(r.Stream, r.String())
		}
	}
	if !p.Strict || p.log.warnings == 0 {
		return nil
	}
	return p.refuse(e, []mirrorFailure{}, fmt.Errorf("--strict has found %s. Fix the causes, or accept them by omitting --strict",
		text.Plural(p.log.warnings, "warning")))
}

// reviewAfterWait looks for the warnings that a planned promotion would otherwise print only when it is done.
func (p *sitePromotion) reviewAfterWait(e *cli.Env) error {
	if err := refreshMirrors(e, p.client, p.list.Mirrors); err != nil {
		return err
	}
	hasActiveTable := func(m *mirrorcheck.Mirror) bool { return len(m.ActivityWarnings()) > 0 }
	if slices.ContainsFunc(p.list.Mirrors, hasActiveTable) { // the write may be the last checkpoint of a worker that has stopped
		if _, err := p.awaitComparisons(e, p.client, p.list.Mirrors); err != nil {
			return err
		}
	}
	for _, m := range p.list.Mirrors {
		p.log.warn(m.Stream, m.ActivityWarnings()...)
	}
	return p.review(e, nil, mirrorcheck.Risk.NeedsWarning)
}
