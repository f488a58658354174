// Package saboteur has builds of the program that lack one protection each, and the nemeses
// that must detect them.
package saboteur

import (
	"strings"

	"shardstream/test/harness/mutants"
)

// Saboteur is a build that breaks a promise when a fault occurs.
type Saboteur struct {
	mutants.Mutant
	Nemeses []string // run in turn until one of them detects the saboteur
}

// NeedsQueue reports whether only the workers of a queue can detect the saboteur.
func (s Saboteur) NeedsQueue() bool { return strings.HasPrefix(s.Name, "queue-") }

// NeedsLeases reports whether only the clients of the lease store can detect the saboteur.
func (s Saboteur) NeedsLeases() bool { return strings.HasPrefix(s.Name, "leases-") }

// NeedsVerdict reports whether the check of the verdict must detect the saboteur, whatever other checks find.
func (s Saboteur) NeedsVerdict() bool { return strings.HasPrefix(s.Name, "verdict-") }

// NeedsAcknowledge returns the only value of --acknowledge with which the saboteur does harm, or "".
func (s Saboteur) NeedsAcknowledge() string {
	switch s.Name {
	case "truncate-to-hw", OlderLeader.Name: // with two, the next leader fetches the records that one replica has lost
		return "all"
	case "no-fetch":
		return "two"
	}
	return ""
}

// With these defects, a cluster harms its clients and does not say so. The model test uses them too.
var (
	RemovedFiles = mutants.Mutant{
		Name: "verdict-removed-files", Rule: "a node acknowledges only into files that its next start reads (I28)",
		Edits: []mutants.Edit{{"broker/storage/recordlog/vfs/pin.go", "switch now, err := os.Stat(name); {", "switch now, err := found, error(nil); {"}},
	}
	OlderLeader = mutants.Mutant{
		Name: "verdict-older-leader", Rule: "proof that a leader lacks committed records changes the leader (I29)",
		Edits: []mutants.Edit{
			{"broker/replication/replica/replica.go", "r.unconfirmed = r.epoch > 0", "r.unconfirmed = false"},
			{"broker/replication/replica/missing_committed.go", "if other.hw <= to {", "if true {"},
		},
	}
)

// All returns the saboteurs that a chaos run must detect. Rules that matter only in a rare order of
// events have no saboteur, because test/faults/sim covers them.
func All() []Saboteur {
	return append(ofMappings(), []Saboteur{
		{RemovedFiles, []string{"removed-all"}},
		{OlderLeader, []string{"older-disk"}},
		{mutants.Mutant{
			Name: "ack-before-fsync", Rule: "an acknowledged record is on disks that were synced (I2)",
			Edits: []mutants.Edit{{"broker/storage/recordlog/journal.go", "if !j.log.cfg.mutantNoSync {", "if false {"}},
		}, []string{"power-all", "power-torn"}},
		{mutants.Mutant{
			Name: "ack-before-followers", Rule: "an acknowledged record is on as many in-sync replicas as --acknowledge says (I2)",
			Edits: []mutants.Edit{{
				"broker/replication/replica/leader.go",
				"\tif id == r.key.Replica {\n\t\treturn r.log.DurableEnd(), true",
				"\tif true {\n\t\treturn r.log.DurableEnd(), true",
			}},
		}, []string{"lag-then-kill", "isolate", "pause"}},
		{mutants.Mutant{
			Name: "no-fetch", Rule: "a new leader fetches the committed records that it lacks (I2)",
			Edits: []mutants.Edit{{"broker/replication/replica/compare.go", "case !continues(own, *c.theirs):", "case true:"}},
		}, []string{"lag-then-kill", "lag-then-power"}},
		{mutants.Mutant{
			Name: "floor-1", Rule: "the in-sync set never becomes smaller than min-in-sync (I1)",
			Edits: []mutants.Edit{
				{"broker/replication/replica/insync.go", "nextInSync(l.inSync.members, r.view.MinInSync,", "nextInSync(l.inSync.members, 1,"},
				{"broker/replication/replica/leader.go", "len(l.inSync.members) >= r.view.MinInSync", "len(l.inSync.members) >= 1"},
				{"metadata/apply_stream.go", "uint32(min(2, len(nodes)))", "uint32(min(1, len(nodes)))"},
				{"metadata/elect.go", "uint32(min(2, len(all)))", "uint32(min(1, len(all)))"},
				{"metadata/insync.go", "sh.GetMinInSync() < 2 &&", "false &&"},
			},
		}, []string{"alone-then-wiped"}},
		{mutants.Mutant{
			Name: "no-disk-id", Rule: "an emptied disk gets new replica ids (I8)",
			Edits: []mutants.Edit{
				{"metadata/apply_broker.go", "gone := old != nil && !sameDisk(old, c)", "gone := false"},
				{"broker/replication/shards/reconcile.go", "case mine.State == pb.ReplicaState_REPLICA_STATE_NEW:", "case mine.State == pb.ReplicaState_REPLICA_STATE_NEW || onDisk == nil:"},
			},
		}, []string{"wipe-slow", "wipe-at-floor"}},
		{mutants.Mutant{
			Name: "epoch-not-durable", Rule: "a process never leads an epoch that it led before a restart (I4, I6)",
			Edits: []mutants.Edit{
				{"broker/replication/replica/replica.go", "epoch: log.Epoch()}", "epoch: log.EpochOf(log.End())}"},
				// A registration would otherwise start a new epoch and hide the mistake.
				{"metadata/apply_broker.go", "\t\td.vacate(d.at(at), b.GetNodeId())\n", "\t\tif gone {\n\t\t\td.vacate(d.at(at), b.GetNodeId())\n\t\t}\n"},
			},
		}, []string{"kill-all", "power-all"}},
		{mutants.Mutant{
			Name: "truncate-to-hw", Rule: "a follower's log is cut where its epochs differ from the leader's, not at its high watermark (I5)",
			Edits: []mutants.Edit{{
				"broker/replication/replica/cursor.go", "\t\tr.truncate(c)\n",
				"\t\tr.truncate(c)\n\t\tc.next, c.restart = stream.Offset(m.HighWatermark), false\n",
			}},
		}, []string{"mute-then-kill-twice"}},
		{mutants.Mutant{
			Name: "no-crc-check", Rule: "a batch with a wrong checksum is never served (I14)",
			Edits: []mutants.Edit{{"stream/batch.go", "sum != batch.CRC() {", "sum != batch.CRC() && false {"}},
		}, []string{"rot-live", "rot"}},
		{mutants.Mutant{
			Name: "no-directory-sync", Rule: "a file's name is durable before its content counts",
			Edits: []mutants.Edit{{"internal/durable/durable.go", "func SyncDir(dir string) error {", "func SyncDir(dir string) error {\nreturn nil"}},
		}, []string{"power-all", "power-torn"}},
		{mutants.Mutant{
			Name: "long-read-lease", Rule: "a leader stops answering reads before another one can lead (I12)",
			Edits: []mutants.Edit{{"broker/membership/link/session.go", "const ReadLease = 400 * time.Millisecond", "const ReadLease = 2400 * time.Millisecond"}},
		}, []string{"isolate-from-brokers"}},
		{mutants.Mutant{
			Name: "ack-before-follower-sync", Rule: "a follower acknowledges only what it has synced (I2)",
			Edits: []mutants.Edit{{"broker/replication/replica/follower.go", "if durable := r.log.DurableEnd(); r.up.ackDue", "if durable := r.log.End(); r.up.ackDue"}},
		}, []string{"power-slow"}},
		{mutants.Mutant{
			Name: "queue-ack-early", Rule: "an acknowledgement succeeds only after its commit (Q2)",
			Edits: []mutants.Edit{{
				"broker/consumers/queues/dispatch/leader.go", "\t\t\tl.settle(c)\n",
				"l.settle(c)\nif c.Settle.Settlements[0].Action == pb.Settlement_ACTION_ACKNOWLEDGE {\nc.moveTo(nil)\nc.Done(nil)\ncontinue\n}\n",
			}},
		}, []string{"power-slow", "isolate-from-brokers"}},
		{mutants.Mutant{
			Name: "queue-lease-in-memory", Rule: "a visibility timeout survives a failover (Q4)",
			Edits: []mutants.Edit{{"broker/consumers/queues/dispatch/state.go", "UntilMs: r.until,", ""}},
		}, []string{"kill"}},
		{mutants.Mutant{
			Name: "leases-answer-early", Rule: "the lease store answers only after a commit (L2)",
			Edits: []mutants.Edit{{
				"broker/consumers/leases/leader.go", "return idle, err // the commit wakes the leader",
				"for ; err == nil && len(results) > 0; results = results[1:] {\nresults[0].done <- results[0].response\n}\nreturn idle, err",
			}},
		}, []string{"isolate-from-brokers", "power-slow"}},
		{mutants.Mutant{
			Name: "leases-repeat-write", Rule: "a gateway never repeats a write that may have taken effect (L1)",
			Edits: []mutants.Edit{{"gateway/api/leases/execute.go", `if inDoubt && changed != "" {`, "if inDoubt && false {"}},
		}, []string{"kill", "power-slow"}},
	}...)
}
