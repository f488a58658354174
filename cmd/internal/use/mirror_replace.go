package use

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// This file has the warnings and questions that `mirror create` shows before it changes anything.

// confirmPlan returns an error unless the user accepts the plan's warnings, and the records that it discards are saved or
// confirmed. A dry run only warns.
func (c *mirrorCreateCmd) confirmPlan(e *cli.Env, client *kinesis.Client, plan []plannedMirror) error {
	var warnings []string
	var unsaved uint64
	for _, p := range plan {
		if p.Discards == nil {
			continue
		}
		warnings = append(warnings, p.replacementWarnings()...)
		if p.Discards.Total() > 0 && c.SaveDiverged == "" && !c.DryRun {
			unsaved += p.Discards.Total()
			fmt.Fprintf(e.Stderr, "replacing %s discards %s\n", p.Stream, p.Discards)
		}
		if p.Discards.MaybeCopied() { // this loses no record, so --strict accepts it
			fmt.Fprintf(e.Stderr, "note: the source has deleted its old records of %s, so it may have processed some that count as diverged\n", p.Stream)
		}
	}
	if c.DryRun {
		return c.warn(e, warnings)
	}
	if unsaved > c.Discard {
		return c.confirmDiscards(e, warnings, unsaved)
	}
	if err := c.confirm(e, warnings, "This changes the streams at "+c.Endpoint+" as the warnings describe"); err != nil {
		return err
	}
	if c.SaveDiverged != "" {
		return c.saveDiverged(e, client, plan)
	}
	return nil
}

// confirmDiscards asks for the number of discarded records. It ignores --yes, because a script must not accept a number that
// it has not seen.
func (c *mirrorCreateCmd) confirmDiscards(e *cli.Env, warnings []string, total uint64) error {
	if err := c.warn(e, warnings); err != nil {
		return err
	}
	loss := fmt.Sprintf("This permanently discards %s at %s. To save them first, add --save-diverged DIR", text.Plural(total, "record"), c.Endpoint)
	if !text.IsTerminal(e.Stdin) {
		return fmt.Errorf("%s. There is no terminal to ask you, so nothing was replaced: add --discard %d", loss, total)
	}
	return cli.Confirm(e, loss, strconv.FormatUint(total, 10))
}

// replacementWarnings returns how a replacement differs from that of an ordinary failback.
func (p plannedMirror) replacementWarnings() (warnings []string) {
	var doubt string
	switch p.Discards.Relation {
	case mirrorcheck.SourcePromotedLast:
	case mirrorcheck.LocalPromotedLast:
		doubt = "this site was promoted later than the source, so replace it only to abandon that failover"
	case mirrorcheck.Unrelated:
		doubt = "the source was not promoted from a mirror of this stream, and only has the same name"
	default:
		doubt = "the gateway is of an earlier release, and can't tell whether this site was promoted later than the source"
	}
	if doubt != "" {
		warnings = append(warnings, fmt.Sprintf("stream %s: %s. The replacement removes %s. "+
			"If your clients use this site, run 'shardstream stream unfence %[1]s' instead, and replace the stream at the other site",
			p.Stream, doubt, cmp.Or(p.Discards.String(), "no record that the source lacks")))
	}
	if p.Discards.LowerLimit && p.settings == nil {
		warnings = append(warnings, "stream "+p.Stream+": the mirror inherits a size limit below that of the source, which can delete "+
			"copied records. Raise the limit first, or add --with-settings")
	}
	if p.Discards.GapsUnknown {
		warnings = append(warnings, "stream "+p.Stream+": the source does not report whether its copy has gaps, so the records in gaps "+
			"are neither counted nor saved; upgrade its gateways to count them")
	}
	return warnings
}

// skippedReplacementWarnings returns a warning if a mirror with another name keeps a fenced stream from being replaced.
func (c *mirrorCreateCmd) skippedReplacementWarnings(s sdk.RoleStream) []string {
	if !c.Replace || !s.Fenced {
		return nil
	}
	return []string{fmt.Sprintf("stream %s is not replaced, and gets none of its source's records, because mirror %s already copies that source. "+
		"Export what you need from that mirror, delete it, and repeat the command", s.Source, s.Mirror)}
}
