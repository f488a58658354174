package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// comparisonTimeout allows for two of a mirror's comparisons with its source.
const comparisonTimeout = 25 * time.Second

// drillRow is one risk of a failover. Stream is empty if the risk concerns no single mirror.
type drillRow struct {
	Stream string `json:"stream,omitempty"`
	mirrorcheck.Risk
}

// drill is `mirror promote --dry-run`. It changes nothing.
func (c *promoteCmd) drill(e *cli.Env) error {
	client, mirrors, err := c.selected(e)
	if err != nil {
		return err
	}
	return c.drillMirrors(e, client, mirrors)
}

// drillMirrors prints the risks of the listed mirrors, and fails if one of them is a loss that the user has not accepted.
func (c *promoteCmd) drillMirrors(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) error {
	late, err := c.awaitComparisons(e, client, mirrors)
	if err != nil {
		return err
	}
	atSources := sourceRisks(e, client, mirrors)
	rows := slices.Concat(c.risks(e, client, mirrors), atSources, late)

	err = c.Print(e, map[string]any{"mirrors": len(mirrors), "risks": rows}, func(w io.Writer) {
		fmt.Fprintf(w, "nothing was changed; a forced promotion of %s now:\n\n", text.Plural(len(mirrors), "mirror"))
		fmt.Fprint(w, "STREAM\tUSUAL\tEFFECT\tWHAT\n")
		for _, r := range rows {
			usual := "NO"
			if r.Unverified {
				usual = "?"
			} else if r.Routine {
				usual = "yes"
			}
			what := strings.ReplaceAll(cli.Cell(r.What), `\"`, `"`) // it is a sentence that quotes names
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", cmp.Or(r.Stream, "-"), usual, r.Effect, e.Advice(what))
		}
	})
	refusal, refused := errors.AsType[*loss.Error](loss.Check(lossesOf(rows, mirrorcheck.Risk.IsLoss), c.AcceptLoss))
	if err == nil && refused {
		return fmt.Errorf("a failover has %s beyond the usual lag; see the list, and 'shardstream mirror status NAME' for more fixes. "+
			"To pass anyway, add --accept-loss %s", text.Plural(len(refusal.Losses), "risk"), strings.Join(refusal.Names(), ","))
	}
	return err
}

// sourceRisks checks the mirrors' sources, and updates their coverage.
func sourceRisks(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) (rows []drillRow) {
	for i, check := range checkSources(e.Ctx, client, mirrors) {
		for _, r := range check.Risks() {
			rows = append(rows, drillRow{mirrors[i].Stream, r})
		}
	}
	return rows
}

// refreshMirrors replaces each status with the latest one.
func refreshMirrors(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) error {
	listed, err := sdk.ListMirrors(e.Ctx, client)
	if err != nil {
		return fmt.Errorf("the comparison with the sources has not finished: %v", err)
	}
	latest := make(map[string]*mirrorcheck.Mirror)
	for _, m := range listed {
		latest[m.Stream] = m
	}
	for i, m := range mirrors {
		mirrors[i] = cmp.Or(latest[m.Stream], m)
	}
	return nil
}

// awaitComparisons updates the mirrors until they show all changes that were made before the command, at either site.
// It returns a row for each mirror that takes too long.
func (c *promoteCmd) awaitComparisons(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) (rows []drillRow, _ error) {
	sinceMs := make(map[string]int64)
	for _, m := range mirrors {
		sinceMs[m.Stream] = m.NowMs
	}
	isOld := func(m *mirrorcheck.Mirror) bool { return m.AwaitsComparison(sinceMs[m.Stream]) }
	stop := text.Progress(e.Stderr, func(time.Duration) string { return "comparing the mirrors with their sources" })
	defer stop()
	deadline := time.Now().Add(min(c.Timeout, comparisonTimeout))
	for slices.ContainsFunc(mirrors, isOld) && time.Now().Before(deadline) {
		if wait.For(e.Ctx, time.Second) != nil {
			return nil, errors.New("the comparison with the sources was interrupted")
		}
		if err := refreshMirrors(e, client, mirrors); err != nil {
			return nil, err
		}
	}
	for _, m := range mirrors {
		if isOld(m) {
			what := "the latest changes of consumers, because the comparison with the source has not finished in time"
			// If the comparison is current, only the copy of a consumer's position is late, as with a long poll interval, and
			// other rows judge its age. A late comparison counts as a loss, but only for a mirror that covers its role, and
			// only if --timeout has not shortened the wait.
			onlyCopyIsLate := *m.ComparedMs >= sinceMs[m.Stream]
			unverified := !onlyCopyIsLate && m.CoversRole && c.Timeout >= comparisonTimeout
			rows = append(rows, drillRow{m.Stream, mirrorcheck.Risk{Effect: mirrorcheck.RiskUnknown, What: what, Routine: true, Unverified: unverified}})
		}
	}
	return rows, nil
}

// risks returns the risks of a forced promotion of the listed mirrors.
func (c *promoteCmd) risks(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) (rows []drillRow) {
	for _, m := range mirrors {
		for _, r := range m.Risks() {
			rows = append(rows, drillRow{m.Stream, r})
		}
	}
	for _, r := range c.siteRisks(e, client, mirrors) {
		rows = append(rows, drillRow{Risk: r})
	}
	return rows
}

// siteRisks returns the risks that --all leaves streams behind.
func (c *promoteCmd) siteRisks(e *cli.Env, client *kinesis.Client, mirrors []*mirrorcheck.Mirror) (risks []mirrorcheck.Risk) {
	if !c.All {
		return nil
	}
	if sdk.IsRestricted(e.Ctx, client) {
		risks = append(risks, mirrorcheck.Risk{Effect: mirrorcheck.RiskUnknown, What: "whether these are all mirrors, because your access key may not see all"})
	}
	for _, m := range mirrors {
		risks = append(risks, coverageRisks(m)...)
	}
	return risks
}

// coverageRisks returns the risks of the streams of a mirror's role that have no mirror.
func coverageRisks(m *mirrorcheck.Mirror) (risks []mirrorcheck.Risk) {
	c := m.Coverage
	if c == nil {
		return nil
	}
	if c.Count > 0 {
		what := fmt.Sprintf("%s of %s without a mirror: %s", text.Plural(int(c.Count), "stream"), m.Role, strings.Join(c.Streams, ", "))
		risks = append(risks, mirrorcheck.Risk{Effect: mirrorcheck.RiskLoses, What: strings.TrimSuffix(what, ": "), LossName: mirrorcheck.LossStreams})
	}
	if c.AtMs == 0 || c.Error != "" {
		what := "whether each stream of " + m.Role + " has a mirror: " + cmp.Or(c.Error, "they were not listed yet")
		risks = append(risks, mirrorcheck.Risk{Effect: mirrorcheck.RiskUnknown, What: what})
	}
	return risks
}
