package sim

import (
	"testing"

	"shardstream/test/harness/mutants"
)

const (
	ledgerFile      = "broker/consumers/queues/dispatch/leader.go"
	ledgerRulesFile = "broker/consumers/queues/dispatch/rules.go"
	writerFile      = "broker/consumers/ledger/writer.go"
	stateFile       = "broker/consumers/queues/dispatch/state.go"
	attemptsFile    = "broker/consumers/queues/dispatch/attempts.go"
)

var queueMutants = []mutant{
	{"no-void", "the new records at the offsets of lost records are fresh (Q1)", []mutants.Edit{
		{ledgerRulesFile, "if isFreed { //", "if isFreed && false { //"},
	}},
	{"mark-of-another-epoch", "a mark counts only in its own epoch (Q1)", []mutants.Edit{
		{ledgerRulesFile, "h.mark.GetEpoch() == h.meta.Epoch", "h.mark != nil"},
	}},
	{"old-mark-wins", "a late mark does not replace a newer mark (Q1)", []mutants.Edit{
		{ledgerFile, "old := h.mark", "var old *pb.Mark"},
	}},
	{"gone-across-a-recovery", "a report of expired records finishes no reused offset (Q1)", []mutants.Edit{
		{ledgerRulesFile, ", metadata.NextFreed(h.meta, r.from))", ")"},
	}},
	{"hole-stays", "the leader removes the hole of a stranded ledger (Q1)", []mutants.Edit{
		{writerFile, "w.hole = s.Stranded ||", "_ = s.Stranded ||"},
	}},
	{"no-start", "a queue begins at its start (Q1)", []mutants.Edit{
		{stateFile, "GetOffset(); start > 0", "GetOffset(); false"},
	}},
	{"early-trim", "the leader trims only after the commit of a whole compaction (Q2)", []mutants.Edit{
		{writerFile, "w.compacted = true", "w.compacted = true; w.log.TrimTo(w.began)"},
	}},
	{"trim-into-the-compaction", "the ledger keeps all entries of a compaction (Q2)", []mutants.Edit{
		{writerFile, "trimTo: w.began", "trimTo: w.end"},
	}},
	{"hole-takes-the-state", "the leader writes the state again before it removes a hole (Q2)", []mutants.Edit{
		{writerFile, "w.began = w.end", "if w.began = w.end; w.hole { w.log.TrimTo(w.end) }"},
	}},
	{"calls-during-a-hole", "the leader answers no call while a single disk commits (Q3)", []mutants.Edit{
		{ledgerFile, "!l.entryFull() && !l.log.HasHole()", "!l.entryFull()"},
	}},
	{"replay-before-commit", "a leader replays only after it has committed its whole log (Q2)", []mutants.Edit{
		{writerFile, "case s.HighWatermark < s.End:", "case false:"},
	}},
	{"void-again", "the ledger stores which recoveries it reflects (Q2)", []mutants.Edit{
		{stateFile, "e.Recoveries = h.recoveries", ""},
	}},
	{"late-acknowledgement-ignored", "an acknowledgement acts after the timeout too (Q2)", []mutants.Edit{
		{ledgerRulesFile, "because the work is done\n", "\nif r.until <= l.now {\nbreak\n}\n"},
	}},
	{"answer-before-commit", "the leader answers after the commit (Q3)", []mutants.Edit{
		{ledgerFile, "e := l.next\n", "e := l.next\ne.answer(nil)\n"},
	}},
	{"no-op-without-commit", "a settlement that changes nothing waits for a commit too (Q3)", []mutants.Edit{
		{ledgerFile, "\tl.settle(c)\n", "n := len(l.next.runs)\nif l.settle(c); len(l.next.runs) == n {\nc.moveTo(nil)\nc.Done(nil)\ncontinue\n}\n"},
	}},
	{"failed-append-ignored", "a leader ends if an entry fails (Q3)", []mutants.Edit{
		{writerFile, "if *outcome != nil {", "if false {"},
	}},
	{"no-epoch-fence", "a leader appends only in the epoch of its replay (Q3)", []mutants.Edit{
		{writerFile, "Epoch: w.epoch, ", ""},
	}},
	{"beyond-the-mark", "only committed records are granted (Q3)", []mutants.Edit{
		{ledgerRulesFile, "min(r.to, h.mark.HighWatermark,", "min(r.to, h.mark.HighWatermark+1,"},
	}},
	{"leases-in-memory", "the ledger stores the timeouts (Q4)", []mutants.Edit{
		{stateFile, " UntilMs: r.until,", ""},
	}},
	{"clock-of-the-node", "timeouts use the queue's time (Q4)", []mutants.Edit{
		{ledgerFile, "elapsed.Milliseconds()+l.ahead", "elapsed.Milliseconds()"},
	}},
	{"take-over-with-the-same-grant", "a retry gets a new grant (Q4)", []mutants.Edit{
		{ledgerRulesFile, "\t\t\t\tl.deliver(c, h, r)", "next := l.grant\nl.grant = lost.Grant\nl.deliver(c, h, r)\nl.grant = next"},
	}},
	{"take-over-by-a-lower-attempt", "a late attempt takes nothing from a later attempt (Q4)", []mutants.Edit{
		{attemptsFile, " && known[0].Attempt.Number < attempt.Number", ""},
	}},
	{"timeout-rounded-down", "an answer has no record twice (Q4)", []mutants.Edit{
		{ledgerRulesFile, "int64(ms) + 1", "int64(ms)"},
	}},
	{"no-extension", "a holder can prolong its timeout (Q4)", []mutants.Edit{
		{ledgerRulesFile, "r.until = l.after(s.VisibilityMs)", ""},
	}},
	{"undelivered-grants-count", "a returned grant does not count (Q5)", []mutants.Edit{
		{ledgerRulesFile, "count: r.count - 1", "count: r.count"},
	}},
	{"abandoned-grants-count", "the leader takes back the grant of a caller that has left (Q5)", []mutants.Edit{
		{ledgerFile, "l.Withdraw(c) || len(c.Deliveries) == 0", "l.Withdraw(c) || true"},
	}},
	{"no-take-over", "a retry takes over the records of a lost answer (Q5)", []mutants.Edit{
		{ledgerFile, "case l.takeOver(c):", "case false:"},
	}},
	{"attempts-in-memory", "a new leader knows the recent attempts (Q5)", []mutants.Edit{
		{ledgerFile, "l.attempts.add(encoded)", ""},
	}},
	{"one-delivery-more", "a record is a dead letter after MaxReceiveCount deliveries (Q5)", []mutants.Edit{
		{stateFile, "s.count >= maxReceives", "s.count > maxReceives"},
	}},
	{"returned-record-stays-dead", "a return undoes the death that its grant has caused (Q5)", []mutants.Edit{
		{ledgerRulesFile, "phase: received,", "phase: r.phase,"},
	}},
	{"restore-keeps-the-count", "a restore resets the count (Q5)", []mutants.Edit{
		{ledgerRulesFile, "status{phase: open,", "status{phase: open, count: r.count,"},
	}},
	{"no-time-entries", "the leader writes the queue's time while a record is hidden (Q6)", []mutants.Edit{
		{ledgerFile, " || l.timeIsDue()", ""},
	}},
	{"time-begins-again", "a new leader continues the queue's time (Q6)", []mutants.Edit{
		{ledgerFile, "l.now, l.written = e.TimeMs, e.TimeMs", ""},
	}},
	{"no-timer", "the end of a timeout wakes a waiting receive (Q6)", []mutants.Edit{
		{ledgerRulesFile, "ms = min(ms, next.until-l.now)", "_ = next"},
	}},
	{"hidden-for-ever", "a record is hidden for at most 12 hours (Q6)", []mutants.Edit{
		{ledgerRulesFile, "r.granted+MaxHidden", "l.now+MaxHidden"},
	}},
	{"hide-after-the-timeout", "a handle hides only a record that is in flight (Q6)", []mutants.Edit{
		{ledgerRulesFile, "case r.until <= l.now:", "case false:"},
	}},
	{"old-receipt-acts", "only the receipt of the newest grant acts (Q7)", []mutants.Edit{
		{ledgerRulesFile, " || r.grant != receipt.GetGrant()", ""},
	}},
	{"return-acts-twice", "a return ends its receipt (Q7)", []mutants.Edit{
		{ledgerRulesFile, "phase: received,", "phase: received, grant: r.grant,"},
	}},
	{"leaders-share-grant-ids", "no two leaders use the same grant ids (Q7)", []mutants.Edit{
		{ledgerFile, " grant: cfg.FirstGrant,", ""},
	}},
	{"no-open-bound", "fresh records wait at the limit of open records (Q8)", []mutants.Edit{
		{ledgerRulesFile, "min(limits.Open-l.open, onNode)", "onNode"},
	}},
	{"no-dead-bound", "fresh records wait at the limit of dead letters (Q8)", []mutants.Edit{
		{ledgerRulesFile, "if l.dead >= limits.Dead {", "if false {"},
	}},
	{"no-node-bound", "fresh records wait at the node's limit (Q8)", []mutants.Edit{
		{ledgerRulesFile, "limits.Node-others", "limits.Node-0*others"},
	}},
	{"no-call-bound", "the number of waiting calls is limited (Q8)", []mutants.Edit{
		{ledgerFile, "l.arrived.Len() >= l.cfg.Limits.Calls,", ""},
	}},
	{"no-entry-bound", "the size of an entry is limited (Q8)", []mutants.Edit{
		{ledgerFile, "len(l.next.runs) >= l.cfg.Limits.EntryRuns", "false"},
	}},
	{"no-uncommitted-bound", "the number of uncommitted entries is limited (Q8)", []mutants.Edit{
		{writerFile, " && len(w.uncommitted) < maxUncommitted", ""},
	}},
	{"no-compaction", "the length of a ledger is limited (Q8)", []mutants.Edit{
		{ledgerFile, ":= l.compact()", ":= l.log.HasHole() && l.compact()"},
	}},
	{"closed-leader-counts", "a closed leader frees its part of the node's limit (Q8)", []mutants.Edit{
		{ledgerFile, "l.cfg.Held.Add(-l.held)", ""},
	}},
	{"expired-records-stay", "the state forgets expired records (Q8)", []mutants.Edit{
		{ledgerRulesFile, "l.write(h, run{0, start, status{phase: finished}})", ""},
	}},
	{"expired-shards-stay", "the state forgets expired shards (Q8)", []mutants.Edit{
		{ledgerRulesFile, "l.dropExpired(meta)", "l.shard(meta.Number).meta = meta"},
	}},
	{"no-turns-of-records", "fresh and open records take turns (Q9)", []mutants.Edit{
		{ledgerRulesFile, "l.freshFirst = !l.freshFirst", ""},
	}},
	{"no-turns-of-shards", "shards take turns (Q9)", []mutants.Edit{
		{ledgerRulesFile, "l.turns[p] = turn", ""},
	}},
	{"no-reserve", "a queue goes on although other queues use up the node's limit (Q9)", []mutants.Edit{
		{ledgerRulesFile, ", limits.Reserved)", ", 0)"},
	}},
	{"returned-records-stay-open", "a record that no worker ever got is fresh again (Q9)", []mutants.Edit{
		{ledgerRulesFile, "if r.count == 0 {", "if false {"},
	}},
	{"gone-one-by-one", "one report finishes a whole range of missing records (Q9)", []mutants.Edit{
		{ledgerRulesFile, "min(s.GoneTo,", "min(0,"},
	}},
}

// TestQueueMutants is TestMutants for the rules of queues. It runs mutants only if SHARDSTREAM_LONG is set.
func TestQueueMutants(t *testing.T) {
	killMutants(t, queueMutants, []string{"-run=^TestQueue", "-runs=2000"})
}
