package copier

import (
	"testing"

	"shardstream/test/harness/mutants"
)

const dir = "gateway/delivery/mirrors/copier/"

// The rule of each mutant is the invariant that TestSchedules must report.
var allMutants = []mutants.Mutant{
	{Name: "gap-not-counted", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "if hasGap {", "if hasGap && false {"}}},
	{Name: "gap-not-saved-first", Rule: "M1", Edits: []mutants.Edit{{dir + "status.go", "return m.save(ctx)", "return nil"}}},
	{Name: "gap-at-each-join", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "mayLack: s.owedMs() < nowMs-s.safeAgeMs()", "mayLack: true, retentionWasLower: true"}}},
	{Name: "old-backlog-trusted", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", " || s.owedMs() < nowMs-s.safeAgeMs())", ")"}}},
	{Name: "doubted-page-stored", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "	previous := s.dropped\n", "	if page.beganMs > 0 {\n		return &untrustedPage{began: page.began, beganMs: page.beganMs}\n	}\n	previous := s.dropped\n"}}},
	{Name: "raised-retention-hides-gap", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "max(s.cfg.NowMs()-retentionMs(s.mirror.sourceState.described), expiredMs)", "s.cfg.NowMs() - retentionMs(s.mirror.sourceState.described)"}}},
	{Name: "lowered-retention-hides-gap", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "s.mirror.sourceState.describedMs >= sinceMs", "true"}}},
	{Name: "expired-records-again", Rule: "M1", Edits: []mutants.Edit{{dir + "continuity.go", "expiredMs+clockSlackMs", "0"}}},
	{Name: "failed-append-skipped", Rule: "M1", Edits: []mutants.Edit{{dir + "shard.go", "	s.restartFromLog()", "	s.found = false"}}},
	{Name: "append-at-any-offset", Rule: "M3", Edits: []mutants.Edit{{
		dir + "shard.go", "		n := len(origins)\n", "		n := len(origins)\n		s.end, _, _ = s.cfg.Last(ctx, s.mirror.shardID(s.number))\n",
	}}},
	{Name: "cursor-keeps-old-record", Rule: "M3", Edits: []mutants.Edit{{dir + "shard.go", "if o == end-1 {", "if o == b.Base() {"}}},
	{Name: "listing-ends-shard", Rule: "M4", Edits: []mutants.Edit{{dir + "shard.go", "if page.atEnd {\n		s.sourceEnd", "if true {\n		s.sourceEnd"}}},
	{Name: "one-parent-suffices", Rule: "M4", Edits: []mutants.Edit{
		{dir + "refresh.go", `return ended[p] == ""`, `return ended[child.Parents[0]] == ""`},
		{dir + "refresh.go", "r.SourceEnds[p] = ended[p]", "r.SourceEnds[p] = source.Find(listed, p).End"},
	}},
	{Name: "any-end-counts", Rule: "M4", Edits: []mutants.Edit{
		{dir + "shard.go", "there.End == s.sourceEnd", `there.End != ""`},
		{dir + "refresh.go", "r.SourceEnds[p] = ended[p]", "r.SourceEnds[p] = source.Find(listed, p).End"},
	}},
	{Name: "parent-stays-open", Rule: "M4", Edits: []mutants.Edit{{"metadata/apply_seal.go", "re.GetParents() {\n		end(n)", "re.GetParents()[:1] {\n		end(n)"}}},
	{Name: "future-times-stay", Rule: "M5", Edits: []mutants.Edit{{dir + "status.go", "return latestMs > m.cfg.NowMs()+AheadMs", "return latestMs < 0"}}},
	{Name: "promotion-ignores-renewal", Rule: "M6", Edits: []mutants.Edit{{"metadata/apply_seal.go", "parent.GetRenewedS())", "0)"}}},
	{Name: "new-stream-renews", Rule: "M7", Edits: []mutants.Edit{{dir + "shard.go", "s.mirror.sourceState.confirmedMs > sinceMs", "sinceMs > 0"}}},
	{Name: "table-does-not-wait", Rule: "M5", Edits: []mutants.Edit{{dir + "tables.go", "t.mirror.status.CompleteMs > scannedMs", "scannedMs > 0"}}},
	{Name: "complete-ignores-a-shard", Rule: "M5", Edits: []mutants.Edit{{dir + "status.go", "range m.sourceState.open {", "range m.sourceState.open[:min(1, len(m.sourceState.open))] {"}}},
	{Name: "complete-ignores-children", Rule: "M5", Edits: []mutants.Edit{{dir + "status.go", "completeMs = 0", "continue"}}},
	{Name: "any-page-catches-up", Rule: "M5", Edits: []mutants.Edit{
		{dir + "shard.go", "hasCaughtUp := page.hasCaughtUp()", "hasCaughtUp := page.hasCaughtUp() || page.atTip && !page.isFirst"},
		{dir + "shard.go", "max(s.throughMs, s.caughtUpMs)", "max(s.throughMs, s.caughtUpMs-60_000)"},
	}},
	{Name: "released-table-written", Rule: "M5", Edits: []mutants.Edit{{"internal/leasestore/store.go", `return invalid("The table %s is no longer a copy of this mirror", name)`, "return nil"}}},
	{Name: "promotion-omits-a-shard", Rule: "M6", Edits: []mutants.Edit{{"metadata/promotion.go", "if e.shard(p.number).GetMirrored() {", "if len(plan.parents) == 0 {"}}},
	{Name: "promotion-ignores-clock", Rule: "M6", Edits: []mutants.Edit{{"metadata/apply_seal.go", "nextSecond*1000, ", "nextSecond*0, "}}},
	{Name: "old-iterator-trusted", Rule: "M[157]", Edits: []mutants.Edit{{dir + "continuity.go", "nowMs-s.reader.polledMs > trustMs || ", ""}}},
	{Name: "slow-call-trusted", Rule: "M[157]", Edits: []mutants.Edit{{dir + "shard.go", "s.updateTrust() //", "//"}}},
	{Name: "rest-ignores-records", Rule: "M[157]", Edits: []mutants.Edit{{dir + "idle.go", " || !check.isIdle[index]", " || index < 0"}}},
	{Name: "rest-trusts-old-iterator", Rule: "M[157]", Edits: []mutants.Edit{{dir + "idle.go", "\t\ts.updateTrust()\n", ""}}},
	{Name: "missing-record-breaks", Rule: "M7", Edits: []mutants.Edit{{dir + "continuity.go", "s.last.ArrivalMs >= nowMs-s.safeAgeMs()", "s.last.ArrivalMs >= s.horizonMs(expiredMs)"}}},
	{Name: "error-not-shown", Rule: "M7", Edits: []mutants.Edit{{dir + "status.go", "m.status.Error = shown", ""}}},
	{Name: "old-listing-breaks", Rule: "M7", Edits: []mutants.Edit{{dir + "mirror.go", "confirmMs = 5000", "confirmMs = 0"}}},
	{Name: "trim-breaks", Rule: "M7", Edits: []mutants.Edit{{dir + "trim.go", "s.last.ArrivalMs < t.BeforeMs", "false"}}},
	{Name: "trim-hides-restore", Rule: "M[1457]", Edits: []mutants.Edit{{dir + "trim.go", "t.Offset >= s.last.Counter", "true"}}},
	{Name: "trim-skip-ignored", Rule: "M1", Edits: []mutants.Edit{{dir + "trim.go", "return t.Skipped", "return false"}}},
	{Name: "trim-join-ignored", Rule: "M1", Edits: []mutants.Edit{{dir + "trim.go", "t.Offset > s.last.Counter", "false"}}},
	{Name: "trim-always-gap", Rule: "M1", Edits: []mutants.Edit{{dir + "trim.go", "t.Offset > s.last.Counter", "true"}}},
	{Name: "promoted-source-has-no-offsets", Rule: "M1", Edits: []mutants.Edit{{dir + "trim.go", " || s.last.Created == t.PromotedS", ""}}},
	{Name: "recheck-takes-any-record", Rule: "M[17]", Edits: []mutants.Edit{{dir + "continuity.go", "return s.isLast(page.Records[0])", "return true"}}},
	{Name: "early-children-created", Rule: "M[127]", Edits: []mutants.Edit{{dir + "listing.go", "isSettled && hasAllChildren(listed)", "true"}}},
	{Name: "open-promotion-ignores-renewal", Rule: "M6", Edits: []mutants.Edit{{"metadata/promotion.go", "CreatedSecond(sh), sh.GetRenewedS())", "CreatedSecond(sh))"}}},
	{Name: "promoted-shard-takes-copies", Rule: "M6", Edits: []mutants.Edit{{"metadata/promotion.go", " && !sh.GetPromoted() }", " }"}}},
	{Name: "break-is-final", Rule: "M7", Edits: []mutants.Edit{{dir + "mirror.go", ", Resumable: true", ""}}},
}

// rare names the only stories that can catch some mutants, which saves the time of the others.
var rare = map[string]string{
	"gap-not-counted":             "expiry",
	"gap-not-saved-first":         "expiry",
	"gap-at-each-join":            "idle",
	"old-backlog-trusted":         "backlog",
	"doubted-page-stored":         "backlog|recovered",
	"raised-retention-hides-gap":  "expiry",
	"lowered-retention-hides-gap": "backlog",
	"expired-records-again":       "idle|expiry",
	"future-times-stay":           "clock",
	"promotion-ignores-renewal":   "promoted",
	"new-stream-renews":           "replaced",
	"any-end-counts":              "restored",
	"released-table-written":      "promoted",
	"promotion-omits-a-shard":     "promoted",
	"promotion-ignores-clock":     "promoted",
	"old-iterator-trusted":        "recovered",
	"slow-call-trusted":           "recovered",
	"rest-trusts-old-iterator":    "recovered",
	"missing-record-breaks":       "idle",
	"error-not-shown":             "outage",
	"trim-breaks":                 "trim-copied",
	"trim-hides-restore":          "trim-lost",
	"trim-skip-ignored":           "trim-ahead",
	"trim-join-ignored":           "trim-ahead",
	"trim-always-gap":             "trim-copied",

	"promoted-source-has-no-offsets": "source-promoted",
	"recheck-takes-any-record":       "backlog|recovered",
	"early-children-created":         "late",
	"open-promotion-ignores-renewal": "^promoted",
	"promoted-shard-takes-copies":    "^promoted",
	"break-is-final":                 "resumed",
}

// The tests in aws_test.go must catch these.
var awsMutants = []mutants.Mutant{
	{Name: "small-first-page", Rule: "the first copy outruns the horizon", Edits: []mutants.Edit{{dir + "pace.go", "return maxPage", "return minPage"}}},
	{Name: "expiring-records-paced", Rule: "the first copy outruns the horizon", Edits: []mutants.Edit{{dir + "pace.go", " && !s.pace.isUrgent", ""}}},
	{Name: "old-second-waits", Rule: "the first copy outruns the horizon", Edits: []mutants.Edit{{dir + "shard.go", "> created*1000+2*clockSlackMs", "< 0"}}},
	{Name: "quiet-time-crossed-again", Rule: "checked time is skipped", Edits: []mutants.Edit{{dir + "quiet.go", "	return toMs\n", "	return 0\n"}}},
	{Name: "skip-by-cluster-time", Rule: "a skip passes no record", Edits: []mutants.Edit{{dir + "shard.go", "s.checkedMs = page.began.UnixMilli()", "s.checkedMs = page.beganMs"}, {dir + "status.go", "m.sourceState.confirmedAt.UnixMilli()", "m.sourceState.confirmedMs"}}},
	{Name: "backlog-not-paced", Rule: "other consumers keep a share", Edits: []mutants.Edit{{dir + "pace.go", "return defaultRate", "return 0"}}},
	{Name: "rate-of-the-start", Rule: "an update applies at once", Edits: []mutants.Edit{{dir + "pace.go", "s.mirror.settings().ShardRate", "s.mirror.stored.ShardRate"}}},
	{Name: "each-survey-describes", Rule: "descriptions are rare", Edits: []mutants.Edit{{dir + "refresh.go", "if hasChanged || m.needs", "if true || m.needs"}}},
	{Name: "doubted-page-dropped", Rule: "a page crosses the link once", Edits: []mutants.Edit{{dir + "shard.go", "page.isUntrusted && s.recheckLast(ctx, from)", "false"}}},
	{Name: "lagging-listing-breaks", Rule: "a listing may lag", Edits: []mutants.Edit{{dir + "listing.go", "return maxListingLag", "return 0"}}},
	{Name: "first-lag-is-the-age", Rule: "a quiet shard hides no lag", Edits: []mutants.Edit{{dir + "quiet.go", "	s.noteOldestPossible(page.beganMs)\n", ""}}},
}

// The simulation has only a model of the leader, so a test with real brokers must catch these.
var leaderMutants = []mutants.Mutant{
	{Name: "leader-takes-any-offset", Rule: "M3", Edits: []mutants.Edit{{"broker/replication/replica/leader.go", "b.HasOrigins() && b.Base() != r.log.End()", "false"}}},
	{Name: "leader-takes-puts", Rule: "M3", Edits: []mutants.Edit{
		{"broker/replication/replica/leader.go", "b.HasOrigins() != r.view.Mirrored", "b.HasOrigins() && !r.view.Mirrored"},
		{"broker/replication/shards/data.go", "m != nil && !b.HasOrigins()", "m != nil && false"},
	}},
}

const assignDir = "gateway/delivery/assign/"

// The tests in spread_test.go must catch these.
var spreadMutants = []mutants.Mutant{
	{Name: "mirrors-stay", Rule: "mirrors move for balance", Edits: []mutants.Edit{{assignDir + "spread.go", "!t.Pinned", "false"}}},
	{Name: "role-ignored", Rule: "a successor has the role", Edits: []mutants.Edit{{dir + "copier.go", `"mirror/" + v.Mirror.Id`, `"mirror"`}}},
	{Name: "moves-never-end", Rule: "a move narrows a difference", Edits: []mutants.Edit{{assignDir + "spread.go", "load[next.name] >= 2", "load[next.name] >= 0"}}},
	{Name: "stream-noted", Rule: "a mirror's assignment names no stream", Edits: []mutants.Edit{{dir + "copier.go", "v.Name,", "v.Name, Stream: v.Id,"}}},
	{Name: "lapsed-not-spared", Rule: "an outage moves no assignment", Edits: []mutants.Edit{{assignDir + "loop.go", "= 2 * HeartbeatEvery", "= 0"}}},
	{Name: "unreachable-source-kept", Rule: "mirrors move for reach", Edits: []mutants.Edit{{dir + "copier.go", ", Unreachable: m.unreachableFor()", ""}}},
	{Name: "mirrors-rotate", Rule: "an outage of the source ends the moves", Edits: []mutants.Edit{{assignDir + "spread.go", " && l.cfg.Misses == nil", ""}}},
	{Name: "source-not-probed", Rule: "a ban ends with a response", Edits: []mutants.Edit{{dir + "reach.go", "probeEvery = 10 * time.Second", "probeEvery = time.Hour"}}},
}

// TestMutants checks that each mutant fits the code. With SHARDSTREAM_LONG, it also runs them.
func TestMutants(t *testing.T) {
	for _, m := range allMutants {
		m.Catch(t, false, m.Rule+`(?:, M\d)?: .*`, "-run=^TestSchedules$/("+rare[m.Name]+")", ".", "-runs=8000")
	}
	for _, m := range spreadMutants {
		m.Catch(t, false, `spread: .*`, "-run=^TestMirrors", ".")
	}
	for _, m := range awsMutants {
		m.Catch(t, false, `--- FAIL: TestAWS\w+`, "-run=^TestAWS", ".")
	}
	for _, m := range leaderMutants {
		m.Catch(t, false, `--- FAIL: Test\w+_M3\w*`, "-run=^TestBubbleMirroredShardTakesOnlyItsNextRecords", "shardstream/broker")
	}
}
