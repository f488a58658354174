package sim

import (
	"os"
	"slices"
	"testing"

	"shardstream/test/harness/mutants"
)

// mutant is the code without one rule. The simulation must fail with each
// mutant. Otherwise the next change could break that rule, and no test would notice.
type mutant struct {
	name, rule string
	edits      []mutants.Edit
}

const (
	followerFile = "broker/replication/replica/follower.go"
	leaderFile   = "broker/replication/replica/leader.go"
	cursorFile   = "broker/replication/replica/cursor.go"
	replicaFile  = "broker/replication/replica/replica.go"
	rulesFile    = "broker/replication/replica/rules.go"
	inSyncFile   = "broker/replication/replica/insync.go"
	compareFile  = "broker/replication/replica/compare.go"
)

var allMutants = []mutant{
	{"ack-before-fsync", "a follower acknowledges only records that are on its disk (I2)", []mutants.Edit{
		{followerFile, "if durable := r.log.DurableEnd(); r.up.ackDue", "if durable := r.log.End(); r.up.ackDue"},
	}},
	{"leader-counts-unsynced", "a leader commits only records that are on its own disk (I2)", []mutants.Edit{
		{leaderFile, "return r.log.DurableEnd(), true // not End: the disk may lack the last batches (I2)", "return r.log.End(), true"},
	}},
	{"shrink-before-commit", "a member is in the commit set until the metadata has its eviction (I3)", []mutants.Edit{
		{inSyncFile, "\tr.propose(p)\n", "\tr.propose(p)\n\tif added == 0 {\n\t\tl.commitSet, l.inSync = set, l.next\n\t}\n"},
	}},
	{"expand-without-maximal", "a new member is in the commit set as soon as it is proposed (I3)", []mutants.Edit{
		{inSyncFile, "\tr.propose(p)\n", "\tr.propose(p)\n\tif added != 0 {\n\t\tl.commitSet, l.next = l.inSync.members, quorum{}\n\t}\n"},
	}},
	{"same-epoch-restart", "a replica never leads in an epoch that it has adopted before (I4)", []mutants.Edit{
		{replicaFile, "case v.Leader == r.key.Replica && v.Epoch > r.epoch:", "case v.Leader == r.key.Replica && v.Epoch >= r.epoch && r.role != leading && r.role != preparing:"},
		{"metadata/apply_broker.go", "\t\td.vacate(d.at(at), b.GetNodeId())\n", "\t\tif gone {\n\t\t\td.vacate(d.at(at), b.GetNodeId())\n\t\t}\n"},
	}},
	{"truncate-to-hw", "a follower cuts its log where it differs from the leader's, not at its high watermark (I5)", []mutants.Edit{
		{cursorFile, "\t\tr.truncate(c)\n", "\t\tr.truncate(c)\n\t\tc.next, c.restart = stream.Offset(m.HighWatermark), false\n"},
	}},
	{"truncate-by-offset-only", "a leader compares logs by epoch and offset, not only by offset (I5)", []mutants.Edit{
		{rulesFile, "if to, common := agreement(leader, follower); common &&", "if to, common := min(leader.end, follower.end), true; common &&"},
	}},
	{"floor-1", "the in-sync set never becomes smaller than min-in-sync (I1)", []mutants.Edit{
		{inSyncFile, "nextInSync(l.inSync.members, r.view.MinInSync,", "nextInSync(l.inSync.members, 1,"},
		{leaderFile, "len(l.inSync.members) >= r.view.MinInSync", "len(l.inSync.members) >= 1"},
		{"metadata/apply_stream.go", "uint32(min(2, len(nodes)))", "uint32(min(1, len(nodes)))"},
		{"metadata/elect.go", "uint32(min(2, len(all)))", "uint32(min(1, len(all)))"},
		{"metadata/insync.go", "sh.GetMinInSync() < 2 &&", "false &&"},
	}},
	{"in-sync-names-nodes", "a replica on an emptied disk gets a new id (I8)", []mutants.Edit{
		{"metadata/apply_broker.go", "gone := old != nil && !sameDisk(old, c)", "gone := old != nil && !sameDisk(old, c) && false"},
		{"test/faults/sim/node.go", "if rep.State != pb.ReplicaState_REPLICA_STATE_NEW {\n\t\t\t\t\tcontinue", "if false {\n\t\t\t\t\tcontinue"},
	}},
	{"expand-without-catch-up", "a new member has all committed records (I9)", []mutants.Edit{
		{inSyncFile, "!stalls && c.durable >= r.hw && c.durable >= l.epochStart", "!stalls"},
	}},
	{"expand-without-epoch-start", "a new member has all records that the leader had at its election (I9)", []mutants.Edit{
		{inSyncFile, "c.durable >= r.hw && c.durable >= l.epochStart", "c.durable >= r.hw"},
	}},
	{"cut-without-session", "a follower ignores the cuts of earlier handshakes (I7)", []mutants.Edit{
		{followerFile, "if !r.attached(from, stream.Epoch(m.Epoch), m.Session) || r.up.reconciled || r.up.truncating {", "if !r.attached(from, stream.Epoch(m.Epoch), r.up.session) || r.up.truncating {"},
	}},
	{"session-is-length", "each handshake has a new session number (I7)", []mutants.Edit{
		{followerFile, "\tr.up.session++\n", "\tr.up.session = uint64(r.log.End()) + 1\n"},
		{cursorFile, "m.Incarnation == c.incarnation && m.Session <= c.session", "false"},
	}},
	{"epoch-not-persisted", "a replica remembers its adopted epoch over a restart (I6)", []mutants.Edit{
		{replicaFile, "epoch: log.Epoch()}", "epoch: log.EpochOf(log.End())}"},
		{"test/faults/sim/disk.go", "if epoch < l.mem.epoch {", "if false {"},
		// A registration begins a new epoch, which would hide the missing rule.
		{"metadata/apply_broker.go", "\t\td.vacate(d.at(at), b.GetNodeId())\n", "\t\tif gone {\n\t\t\td.vacate(d.at(at), b.GetNodeId())\n\t\t}\n"},
	}},
	{"seal-at-the-high-watermark", "a shard ends only after all in-sync replicas have cut their uncommitted records (I21)", []mutants.Edit{
		{leaderFile, "known && hw == end && r.hw == end && r.mayCommit()", "(known || hw == 0) && r.hw == end"},
	}},
	{"seal-before-commit", "a shard ends only after all its records are committed (I21)", []mutants.Edit{
		{leaderFile, "known && hw == end && r.hw == end", "known && hw <= end"},
	}},
	{"ack-before-the-cut", "a follower acknowledges nothing until its cut is durable (I2)", []mutants.Edit{
		{followerFile, "\tcase to < r.hw:", "\tcase to == r.log.End():\n\t\tr.up.reconciled, r.up.ackDue = true, true\n\t\tr.env.ResponseReady(from, r)\n\tcase to < r.hw:"},
	}},
	{"idle-member-never-stalls", "the leader of a sealing shard evicts members that it can't reach", []mutants.Edit{
		{inSyncFile, "waiting := r.hw < end || r.view.Sealing", "waiting := r.hw < end"},
	}},
	{"join-of-an-old-process", "a leader does not propose a replica that the metadata will refuse (I11)", []mutants.Edit{
		{cursorFile, "c.incarnation == c.registered &&", ""},
		{cursorFile, "c.refusedAt == 0 ||", "true ||"},
	}},
	{"barred-at-the-floor", "a barred replica joins if writes need it", []mutants.Edit{
		{rulesFile, "if ready == 0 && healthy < minInSync {", "if false {"},
		{inSyncFile, "if barred && r.isRequired(c, now) {", "if false {"},
	}},
	{"append-while-sealing", "the leader of a sealing shard accepts no more records (I21)", []mutants.Edit{
		{leaderFile, "if !r.view.Open &&", "if !r.view.Open && !r.view.Sealing &&"},
	}},
	{"closed-replica-answers", "a closed replica does not make its leader step down", []mutants.Edit{
		{followerFile, "if r.epoch == closed {", "if false {"},
	}},
	{"start-goes-with-writes", "the followers of an idle shard delete expired records too (I17)", []mutants.Edit{
		{cursorFile, "r.hw > c.hwSent || start > c.startSent", "r.hw > c.hwSent"},
	}},
	{"settled-at-once", "a new leader says that it is settling until it has committed all records that it had at its election (I12)", []mutants.Edit{
		{"broker/replication/replica/read.go", "Settling: !settled}", "Settling: false && settled}"},
	}},
	{"silent-election", "a replica that is elected deposes its previous leader (I12)", []mutants.Edit{
		{replicaFile, "\t\tr.deposeLeader(previous, previousEpoch)\n", "\t\t_, _ = previous, previousEpoch\n"},
	}},
	{"nobody-confirms-reads", "a node confirms reads only for followers that have finished a handshake (I12)", []mutants.Edit{
		{"broker/replication/replica/read.go", "c.acked && confirmed(c.node)", "confirmed(c.node)"},
	}},
	{"old-members-confirm-reads", "all replicas that may have been elected must confirm a leader's reads (I12)", []mutants.Edit{
		{"broker/replication/replica/read.go", "range r.lead.commitSet", "range r.lead.inSync.members"},
	}},
	{"cut-keeps-requests", "a repeat is acknowledged only if the log still has the request's records (I22)", []mutants.Edit{
		{followerFile, "\t\tr.dedup.truncate(to)\n", ""},
	}},
	{"followers-forget-requests", "followers remember which requests are in their logs (I22)", []mutants.Edit{
		{followerFile, "\t\tr.dedup.add(b, r.env.Elapsed())\n", ""},
	}},
	{"merged-repeat", "a leader refuses a merged batch that may contain a repeat (I22)", []mutants.Edit{
		{leaderFile, " || r.dedup.mayRepeat(b))", ")"},
	}},
	{"first-section-only", "replicas remember each request of a merged batch (I22)", []mutants.Edit{
		{"broker/replication/replica/dedup.go", "\t\tt.push(s, now)\n", "\t\tt.push(s, now)\n\t\tbreak\n"},
	}},
	{"repeat-before-restore", "a leader refuses repeats until Restore has ended (I22)", []mutants.Edit{
		{leaderFile, "r.dedup.from > 0 && (o.Repeat || b.Attempt() > 1)", "false"},
	}},
	{"narrow-on-refusal", "the commit set becomes smaller only when the metadata has the new in-sync set (I3)", []mutants.Edit{
		{leaderFile, "\t\tl.proposedAt = now\n\t\tr.env.ProposeInSync(r, l.pending)\n", "\t\tl.pending, l.commitSet, l.next = nil, l.inSync.members, quorum{}\n\t\treturn true\n"},
	}},
}

// TestMutants checks that the simulation fails with each mutant. That takes many minutes. Unless
// SHARDSTREAM_LONG is set, the test runs one mutant, and checks that the others still apply to the
// code.
func TestMutants(t *testing.T) {
	killMutants(t, allMutants, []string{"-skip=^TestQueue|^TestOlder|Two", "-runs=20000"}, 2)
}

// killMutants runs this package's tests with the flags on each mutant. always has the indexes of the
// mutants that run without SHARDSTREAM_LONG.
func killMutants(t *testing.T, all []mutant, flags []string, always ...int) {
	if os.Getenv("SHARDSTREAM_MUTANT") != "" {
		t.Skip("the code is a mutant already")
	}
	flags = append([]string{"-timeout", "9m", "."}, flags...)
	for i, m := range all {
		mutants.Mutant{Name: m.name, Rule: m.rule, Edits: m.edits}.Catch(t, slices.Contains(always, i), `\w+_test\.go:\d+: (.*)`, flags...)
	}
}
