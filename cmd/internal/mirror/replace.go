package mirror

import (
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// This file has the checks and the question with which `mirror create` begins.

// confirmPlan returns an error unless the user accepts the plan's losses and those of the existing mirrors. It then saves the
// records that the plan discards, if the user wants that. A dry run only checks.
func (c *createCmd) confirmPlan(e *cli.Env, client *kinesis.Client, plan []plannedMirror, losses []loss.Loss) error {
	for _, p := range plan {
		if p.Discards == nil {
			continue
		}
		d := *p.Discards
		d.LowerLimit = d.LowerLimit && p.settings == nil // the copy of the settings raises the limit first
		losses = append(losses, d.Losses(p.Stream)...)
		if d.MaybeCopied() {
			fmt.Fprintf(e.Stderr, "note: the source has deleted its old records of %s, so it may have processed some that count as diverged\n", p.Stream)
		}
	}
	// A dry run lists the discarded records in its result, instead of failing because of them.
	if !c.DryRun {
		losses = append(losses, c.unsavedLosses(plan)...)
	}
	if err := checkMirrorLosses(losses, c.AcceptLoss); err != nil {
		return err
	}
	for _, l := range losses {
		fmt.Fprintln(e.Stderr, "warning:", l.Cause)
	}
	if c.DryRun {
		return nil
	}

	// Ask only if a loss removes records, because otherwise a replacement can be undone. The two excepted losses concern
	// mirrors that the command leaves as they are: a broken one, and one with another name than its source.
	removesRecords := func(l loss.Loss) bool { return l.Name != mirrorcheck.LossBroken && l.Name != mirrorcheck.LossStreams }
	if slices.ContainsFunc(losses, removesRecords) {
		if err := c.Confirm(e, "This changes the streams at "+c.Endpoint+", with the losses that you have accepted", "yes"); err != nil {
			return err
		}
	}
	if c.SaveDiverged != "" {
		return c.saveDiverged(e, client, plan)
	}
	return nil
}

// unsavedLosses returns the losses for the records that a plan discards without saving them. The user accepts the diverged
// records by their number, but the older ones by a name, because their number grows whenever a record expires at the source.
func (c *createCmd) unsavedLosses(plan []plannedMirror) (losses []loss.Loss) {
	var older, others uint64
	var details []string
	for _, p := range plan {
		if p.Discards == nil {
			continue
		}
		older += p.Discards.Older()
		if count := p.Discards.Total() - p.Discards.Older(); count > 0 {
			others += count
			details = append(details, "replacing "+p.Stream+" discards "+p.Discards.String())
		}
	}
	if others > 0 && c.SaveDiverged == "" {
		losses = append(losses, loss.Records(others, "%s. To save them first, add --save-diverged DIR", strings.Join(details, "; ")))
	}
	if older > 0 && (c.SaveDiverged == "" || c.skipsOlder()) {
		losses = append(losses, loss.Named(mirrorcheck.LossOlder, "the replacement discards %s from before the source's oldest one",
			text.Plural(older, "record")))
	}
	return losses
}

// skippedReplacementLosses returns a loss if a mirror with another name keeps a fenced stream from being replaced.
func (c *createCmd) skippedReplacementLosses(s mirrorcheck.RoleStream) []loss.Loss {
	if !c.Replace || !s.Fenced {
		return nil
	}
	return []loss.Loss{loss.Named(mirrorcheck.LossStreams, "stream %s is not replaced, and gets none of its source's records, because mirror %s "+
		"already copies that source. Export what you need from that mirror, delete it, and repeat the command", s.Source, s.Mirror)}
}
