package sim

import (
	"testing"

	"shardstream/test/harness/mutants"
)

// twoMutants remove the rules that a shard with a spare needs.
var twoMutants = []mutant{
	{"leads-without-comparing", "a new leader compares its log with as many members as may lack a record (I2)", []mutants.Edit{
		{leaderFile, "if v.Spare > 0 {", "if false {"},
	}},
	{"compares-without-fetching", "a new leader fetches what a member has after the end of its own log (I2)", []mutants.Edit{
		{compareFile, "case !continues(own, *c.theirs):", "case true:"},
	}},
	{"fetches-from-another-history", "a new leader fetches only from a log that continues its own (I5)", []mutants.Edit{
		{rulesFile, "return common && to == leader.end", "return common || to == 0"},
	}},
	{"anybody-is-a-witness", "a new leader compares its log with members only (I2)", []mutants.Edit{
		{compareFile, " || !slices.Contains(l.inSync.members, c.replica):", " || slices.Contains(l.inSync.members, 0):"},
	}},
	{"damaged-witness", "a new leader does not rely on a damaged member's log (I13)", []mutants.Edit{
		{compareFile, " || c.corrupt", ""},
	}},
	{"damaged-disk-commits", "a damaged member's disk does not count for a commit (I1)", []mutants.Edit{
		{leaderFile, " && !(c.corrupt && r.lead.inSync.spare > 0)", ""},
	}},
	{"fenced-member-stays", "a leader evicts a member that is down at once", []mutants.Edit{
		{inSyncFile, " || o.down", ""},
	}},
	{"cuts-while-comparing", "a new leader cuts nobody before it has all committed records (I7)", []mutants.Edit{
		{cursorFile, "\t\tr.compare()\n", "\t\tr.compare()\n\t\tif c.state == replied {\n\t\t\tr.truncate(c)\n\t\t}\n"},
	}},
	{"puts-while-comparing", "a new leader takes no put before it has all committed records (I2)", []mutants.Edit{
		{leaderFile, "if r.role != leading || wantsOtherEpoch", "if r.lead == nil || wantsOtherEpoch"},
	}},
	{"reads-while-comparing", "a new leader serves no reader before it has all committed records (I12)", []mutants.Edit{
		{"broker/replication/replica/read.go", "if r.role != leading {\n\t\treturn 0, false, stream", "if r.lead == nil {\n\t\treturn 0, false, stream"},
	}},
	{"fetch-forgets-requests", "a new leader remembers which requests are in the batches that it has fetched (I22)", []mutants.Edit{
		{compareFile, "\t\t\tr.noteRequest(b)\n", ""},
	}},
	{"commit-before-all-have-cut", "no commit happens before each member has cut its log in the epoch (I2)", []mutants.Edit{
		{leaderFile, "(c == nil || !c.matched)", "c == nil"},
	}},
	{"metadata-shrinks", "the metadata removes no member that may be one of two with a record (I1)", []mutants.Edit{
		{"metadata/insync.go", "return len(sh.GetInSync()) - int(sh.GetSpare())", "return len(sh.GetInSync())"},
	}},
	{"shrink-before-catch-up", "a leader gives up a member or the spare only when the others have all committed records (I2)", []mutants.Edit{
		{inSyncFile, "l.inSync.spare > 0 && (!known", "false && (!known"},
	}},
	{"shrink-before-epoch-start", "those records include all that the leader had after its comparison (I2)", []mutants.Edit{
		{inSyncFile, "end < max(r.hw, l.epochStart)", "end < r.hw"},
	}},
	{"old-quorum-alone", "during a change, a commit needs the new quorum too (I3)", []mutants.Edit{
		{leaderFile, "if known && l.next.members != nil {", "if known && l.next.members != nil && l.inSync.spare == 0 {"},
	}},
	{"spare-before-the-metadata", "a commit does without a member only once the metadata has the spare (I3)", []mutants.Edit{
		{inSyncFile, "\tr.propose(p)\n", "\tr.propose(p)\n\tl.inSync.spare = max(l.inSync.spare, l.next.spare)\n"},
	}},
	{"seal-on-two", "a shard ends only when all members have all its records (I21)", []mutants.Edit{
		{leaderFile, "(quorum{members: r.lead.commitSet})", "(quorum{r.lead.commitSet, r.lead.inSync.spare})"},
	}},
	{"laggard-must-be-complete", "a member that lags behind the log's start begins again (I17)", []mutants.Edit{
		{cursorFile, "complete := r.lead.inSync.spare == 0 && ", "complete := "},
	}},
	{"leader-never-restarts", "a new leader that lags behind a member's start begins again (I17)", []mutants.Edit{
		{compareFile, "if source.theirs.start > own.end {", "if false {"},
	}},
	{"skip-counts-at-once", "a new leader that begins again waits for its disk (I2)", []mutants.Edit{
		{compareFile, "\t\tr.skipTo(source.theirs.start)\n", "\t\tr.skipTo(source.theirs.start)\n\t\tl.restarting = false\n\t\tr.compare()\n"},
	}},
	{"full-leader-cannot-fetch", "a new leader's fetch may use the disk reserve", []mutants.Edit{
		{compareFile, "r.log.AppendToReserve(", "r.log.Append("},
	}},
	{"spare-with-factor-two", "a shard with a replication factor of 2 has no spare", []mutants.Edit{
		{"metadata/insync.go", "sh.GetReplicationFactor() >= 3 && ", ""},
	}},
	{"trim-before-all-have-the-compaction", "a ledger is trimmed only when all members have its compaction", []mutants.Edit{
		{"broker/replication/replica/read.go", "l.inSync.spare > 0 && end < l.trimAt", "false && end < l.trimAt"},
	}},
	{"laggard-stays", "a member that lags is evicted, although commits do not need it", []mutants.Edit{
		{inSyncFile, "lagsTooLong := awake-c.goalAt >= max(lagLimit, tolerance)", "lagsTooLong := false"},
	}},
	{"lone-survivor-is-elected", "a shard whose members can't compare their logs is offline", []mutants.Edit{
		{"metadata/elect.go", "return n > int(sh.GetSpare())", "return n > 0"},
	}},
	{"lone-leader-stays", "a new leader that has nobody to compare with resigns", []mutants.Edit{
		{inSyncFile, "if r.view.Alone {", "if false {"},
	}},
}

// TestMutantsOfTwo is TestMutants for --acknowledge two.
func TestMutantsOfTwo(t *testing.T) {
	killMutants(t, twoMutants, []string{"-run=Two", "-runs=20000"})
}
