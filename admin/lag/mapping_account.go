package lag

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file accounts for a mapping's records, and collects its facts. It needs no report from a gateway, because a gateway
// that is gone, hangs or can't store a checkpoint reports nothing.

const (
	// throttledLag is how far a shard must be behind before its waits for a quota are a trouble.
	throttledLag = 10 * time.Second
	readQuota    = "its tenant's quota read-bytes-per-second"
)

// evidence is what the lease store has of a mapping.
type evidence struct {
	assignment assignments.Assignment
	saved      checkpoints.Shards
	nowMs      int64 // by the store's clock; 0 if it has no tables yet
}

// account completes the progress and the facts of a mapping whose shards have their lag.
func (n *mapping) account(m *metadata.View) {
	p, f := n.Mapping.Progress, &n.facts
	if p == nil || n.stored.Standby {
		return
	}
	n.nowMs = cmp.Or(n.nowMs, f.nowMs)
	f.nowMs = n.nowMs
	missed := n.missed()
	p.Expired += missed
	runs := metadata.MappingRuns(n.stream.Stream, n.stored)
	f.waitsAfterRestore = runs && m.DeliveriesWait()
	if runs && !f.waitsAfterRestore {
		n.observeProgress(p)
	}
	p.WaitsAfterRestore = f.waitsAfterRestore
	p.Unattended = f.waitsAfterRestore || f.isUnattended()
	n.observeLosses(p, missed)
	n.observeFilters(p)
}

// missed returns the number of records that are gone, and that no checkpoint has passed yet.
func (n *mapping) missed() (records uint64) {
	counts := func(shard *pb.Shard) bool {
		return !metadata.MappingStartsAtOldest(n.stored, n.saved[shard.Number], shard)
	}
	for _, row := range n.Shards {
		if counts(n.stream.Shard(row.Number)) {
			records += row.missed
		}
	}
	for _, shard := range n.stream.Shards {
		if !metadata.IsListed(shard) && counts(shard) {
			records += shard.FinalOffset - min(shard.FinalOffset, metadata.MappingPosition(n.stored, n.saved[shard.Number], shard))
		}
	}
	return records
}

// GatewayAdvice returns what to do about a mapping that has no gateway.
func (m *MappingState) GatewayAdvice() string {
	return "start a gateway that has the function " + m.Function + ", without --no-deliver"
}

// observeProgress sets the facts about what keeps a running mapping from advancing.
func (n *mapping) observeProgress(p *MappingProgress) {
	f := &n.facts
	if refusal := n.assignment.Refusal; refusal != "" { // a gateway is there, and another one would not help
		f.obstacle = advise("delete mappings that you don't need", "can't store its progress: %s", refusal)
	} else if n.assignment.Owner == "" {
		changedMs := max(n.stored.ModifiedMs, n.stored.TransitionAfterMs, n.stored.ActivatedMs)
		f.ownerless, f.claimTime = milliseconds(n.nowMs-changedMs), HandoverTime
		f.noOwner = wording{"has no gateway", n.Mapping.GatewayAdvice() + "; if one runs, its log has the cause"}
	}
	if f.isUnattended() {
		return
	}
	f.failures = p.lastFailures
	if shards := n.throttledShards(); shards > 0 {
		f.throttled = advise("raise that quota in the credentials file, or let the tenant read less, before the records are too old",
			"waits for %s in %s", readQuota, words.Plural(shards, "shard"))
	}
	shards, longest := n.stalls()
	p.StalledSeconds, f.overdue = longest.Seconds(), longest
	f.stall = advise("see whether calls of the function "+n.Mapping.Function+" hang, and lower its timeout if they do "+
		"(--function-timeout, or the roles file); otherwise the gateway's log shows why it stores no checkpoint",
		"is stalled in %s, for up to %v", words.Plural(shards, "shard"), longest.Round(time.Second))
}

// failures groups the shards whose last attempt has failed by what has failed. Each group has its latest error.
func (n *mapping) failures() (all []failure) {
	groups := make(map[stream.Unreadable][]*pb.ChannelError)
	for _, c := range n.saved {
		if c.GetError().GetFailures() > 0 {
			unreadable := unreadableOf(c.Error)
			groups[unreadable] = append(groups[unreadable], c.Error)
		}
	}
	for _, unreadable := range slices.Backward(slices.Sorted(maps.Keys(groups))) { // the function's failures come last
		group := groups[unreadable]
		latest := slices.MaxFunc(group, func(a, b *pb.ChannelError) int {
			return cmp.Or(cmp.Compare(a.AtMs, b.AtMs), cmp.Compare(a.Text, b.Text))
		})
		what := strings.TrimSuffix("is failing on "+words.Plural(len(group), "shard")+": "+latest.Cause, ": ")
		do := "fix the cause before the records expire; " + n.command("describe") + " shows the error and the failing batch"
		all = append(all, failure{unreadable, wording{what, do}, detailOf(latest)})
	}
	return all
}

func (n *mapping) throttledShards() (shards int) {
	for _, row := range n.Shards {
		atMs := n.saved[row.Number].GetThrottledMs()
		if atMs > 0 && n.nowMs-atMs < stallTime.Milliseconds() && row.Lag != nil && row.Lag.Seconds > throttledLag.Seconds() {
			shards++
		}
	}
	return shards
}

// quotaNote returns the words that blame a quota for a loss, or "" if the mapping has not waited for one recently.
func (n *mapping) quotaNote() string {
	var atMs int64
	for _, c := range n.saved {
		atMs = max(atMs, c.ThrottledMs)
	}
	if !IsRecent(atMs, n.nowMs) {
		return ""
	}
	return "; it last waited for " + readQuota + " at " + words.Time(atMs)
}

// stalls returns the number of shards in which records are due and no gateway writes the checkpoint, and the longest such stall.
//
// A shard's wait begins with the latest of these events: the mapping's last change or activation, the last write of the shard's
// checkpoint, the end of its parents, and the arrival of its oldest unfinished record. So a shard does not stall while a parent
// is unfinished. The mapping's batching and tumbling windows are a normal wait. Failing shards have their own trouble.
func (n *mapping) stalls() (shards int, longest time.Duration) {
	windowsMs := int64(n.stored.Settings.GetBatchingWindowS()+n.stored.Settings.GetTumblingWindowS()) * 1000
	finishedMs := make(map[uint32]int64) // the present, until a shard and its ancestors are finished
	for _, row := range n.Shards {       // parents come before their children
		sinceMs := max(n.stored.ModifiedMs, n.stored.ActivatedMs, n.saved[row.Number].GetWrittenMs())
		for _, parent := range n.stream.Shard(row.Number).Parents {
			sinceMs = max(sinceMs, finishedMs[parent])
		}
		finishedMs[row.Number] = n.nowMs
		if row.State == Finished {
			finishedMs[row.Number] = sinceMs
		}
		if row.Lag == nil || row.Error != "" {
			continue
		}
		waitedMs := min(n.nowMs-sinceMs, int64(row.Lag.Seconds*1000))
		if overdue := milliseconds(waitedMs - windowsMs); overdue > stallTime {
			shards++
			longest = max(longest, overdue)
		}
	}
	return shards, longest
}

func (n *mapping) observeLosses(p *MappingProgress, missed uint64) {
	f := &n.facts
	f.lossNote = n.quotaNote()
	f.lost = loss{
		lasts: missed > 0, atMs: p.ExpiredMs, amount: words.Plural(p.Expired, "record"),
		when: "before delivery", catchUp: "let the mapping catch up",
	}
	if !n.stored.Enabled {
		f.lost.catchUp = "run " + n.command("resume") + " or delete the mapping"
	}
	amount := words.Plural(p.Discarded, "record")
	if p.Discarded == 0 { // they count when the checkpoint passes them
		amount = "records"
	}
	f.discarded.atMs = p.automaticDiscardMs
	f.discarded.wording = advise(n.command("describe")+" shows why; fix the cause before the records expire, then "+n.rewindAdvice(),
		"has discarded %s, most recently at %s", amount, words.Time(p.DiscardedMs))
}

// observeFilters sets the fact that a mapping's filters drop all records, which is usually a mistake.
func (n *mapping) observeFilters(p *MappingProgress) {
	if len(n.stored.Settings.GetFilters()) == 0 || p.FailingShards > 0 {
		return
	}
	do := "if records should pass, try the filters with 'shardstream mapping create --dry-run'; " +
		"correct them with 'shardstream mapping update', then " + n.rewindAdvice()
	changedMs := max(n.stored.ModifiedMs, n.stored.ActivatedMs)
	switch {
	case p.Filtered > 0 && p.Handled+p.Discarded == 0 && p.HandledMs == 0:
		n.facts.filtered = advise(do, "has filtered out every record so far: %s, %s of them not JSON", words.Count(p.Filtered), words.Count(p.NotJSON))
	case max(p.HandledMs, p.DiscardedMs) < changedMs && p.FilteredMs > changedMs+stallTime.Milliseconds(): // few records may pass, so wait
		n.facts.filtered = advise(do, "has filtered out every record since its last change")
	}
}

func (n *mapping) rewindAdvice() string {
	return "pause the mapping, run 'shardstream consumers rewind " + n.Name + " --to TIME', and resume it"
}

func (n *mapping) command(name string) string {
	return "'shardstream mapping " + name + " " + n.Name + "'"
}

// LastResult returns a mapping's LastProcessingResult, or "" if its progress is unknown.
func (n *Consumer) LastResult() string {
	p := n.Mapping.Progress
	if p == nil {
		return ""
	}
	// The last result is a failure if the last discard is not older than the last success. But release 1.0.0 stored no time of a
	// success in its checkpoints. Without that time, a discard counts as the last result only while it is recent.
	lacksTime := p.HandledMs <= 0 && p.Handled != 0
	discardedLast := p.automaticDiscardMs >= cmp.Or(p.HandledMs, 1) && (!lacksTime || n.Has(Discarded))
	switch {
	case p.WaitsAfterRestore:
		return "PROBLEM: The mapping waits after a restore, until an operator resumes deliveries"
	case n.Has(Unattended):
		return "PROBLEM: No gateway works on the mapping"
	case len(p.lastFailures) > 0 && p.lastFailures[0].unreadable != "":
		return "PROBLEM: The mapping " + p.lastFailures[0].explain(n).what
	case len(p.lastFailures) > 0 || discardedLast:
		return "PROBLEM: Function call failed"
	case n.Has(Stalled) && !p.Stopped:
		return "PROBLEM: Records wait, and no call has finished"
	case n.Has(Expired):
		return "PROBLEM: Records expired before delivery"
	case n.Has(Throttled):
		return "PROBLEM: A quota of the tenant slows the mapping"
	case p.Handled > 0 || p.HandledMs > 0:
		return "OK"
	}
	return "No records processed"
}
