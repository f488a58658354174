package mirror

import (
	"cmp"
	"fmt"
	"strings"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
)

// This file prints how ready mirrors are for a failover.

func rateText(shardRate int64) string {
	switch {
	case shardRate == 0:
		return "the default"
	case shardRate < 0:
		return "no limit"
	}
	return text.Bytes(shardRate) + "/s for each shard"
}

func (r mirrorRow) printStandbys(line func(name, value string)) {
	for _, s := range r.Standbys {
		state := "has not got its position from the source"
		if s.FollowedMs != 0 {
			state = fmt.Sprintf("has the source's position of %v ago", cli.AgeOf(s.AgeSeconds))
		} else if s.Carried != "" {
			state = s.Carried.Text()
		}
		line("standby", strings.TrimSuffix(s.Title()+": "+state+": "+s.Error, ": "))
	}
	for _, risk := range r.Risks() {
		if risk.Consumer != "" && risk.AffectsPlannedPromotion() {
			line("risk", risk.String())
		}
	}
}

func (r mirrorRow) printLacks(line func(name, value string)) {
	for _, lack := range r.Lacks {
		line("lacks", lack.Title())
		line("do", lack.Fix)
	}
	if r.LacksUnknown != "" {
		line("lacks", "unknown: "+r.LacksUnknown)
	}
}

func (r mirrorRow) printCoverage(line func(name, value string)) {
	if r.Coverage != nil {
		line("coverage", coverageText(r.Coverage))
		line("do", r.Coverage.Fix)
	}
}

func coverageText(c *mirrorcheck.MirrorCoverage) string {
	var parts []string
	if c.Error != "" || c.AtMs == 0 {
		parts = append(parts, "unknown: "+cmp.Or(c.Error, "the role's streams are not listed yet"))
	}
	if c.Count > 0 {
		names := strings.Join(c.Streams, ", ")
		if int(c.Count) > len(c.Streams) {
			names += ", ..."
		}
		parts = append(parts, text.Plural(int(c.Count), "stream")+" of the role without a mirror: "+names)
	}
	if c.Partial {
		parts = append(parts, "only an unrestricted key sees all streams without a mirror")
	}
	return cmp.Or(strings.Join(parts, "; "), "each stream of the role has a mirror")
}
