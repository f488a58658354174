package lag

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/internal/ownstore/checkpoints"
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file accounts for a mapping's records, and finds its troubles. It needs no report from a gateway, because a gateway
// that is gone, hangs or can't store a checkpoint reports nothing.

// stallTime is how long records may wait without a write of their shard's checkpoint, beyond the mapping's windows.
const stallTime = time.Minute

const (
	// throttledLag is how far a shard must be behind before its waits for a quota are a trouble.
	throttledLag = 10 * time.Second
	readQuota    = "its tenant's quota read-bytes-per-second"
)

// evidence is what the lease store has of a mapping.
type evidence struct {
	refusal string // of the lease store
	saved   checkpoints.Shards
	cause   string // of the last failure
	nowMs   int64  // by the store's clock
}

// account completes the progress of a mapping whose shards have their lag.
func (n *mapping) account(m *metadata.View) {
	p := n.Mapping.Progress
	if p == nil || n.stored.Standby {
		return
	}
	missed := n.missed()
	p.Expired += missed
	if metadata.MappingRuns(n.stream.Stream, n.stored) {
		n.findStandstill(p)
	}
	n.findLosses(p, missed, LastRemoval(m, n.stream))
	n.blameQuota()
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

func (n *mapping) findStandstill(p *MappingProgress) {
	function := n.Mapping.Function
	if p.WaitsAfterRestore {
		n.waitsAfterRestore()
		return
	}
	if p.Unattended {
		n.trouble(Unattended, n.Mapping.GatewayAdvice()+"; if one runs, its log has the cause", "has no gateway")
		return
	}
	if p.FailingShards > 0 {
		n.trouble(Failing, "fix the cause before the records expire; "+n.command("describe")+" shows the error and the failing batch",
			"is failing on %s", strings.TrimSuffix(words.Plural(p.FailingShards, "shard")+": "+n.cause, ": "))
	}
	if shards := n.throttledShards(); shards > 0 {
		n.trouble(Throttled, "raise that quota in the credentials file, or let the tenant read less, before the records are too old",
			"waits for %s in %s", readQuota, words.Plural(shards, "shard"))
	}
	shards, longest := n.stalls()
	if p.StalledSeconds = longest.Seconds(); n.refusal != "" {
		n.trouble(Stalled, "delete mappings that you don't need",
			"can't store its progress: %s", n.refusal)
	} else if shards > 0 {
		n.trouble(Stalled, "see whether calls of the function "+function+" hang, and lower its timeout if they do "+
			"(--function-timeout, or the roles file); otherwise the gateway's log shows why it stores no checkpoint",
			"is stalled in %s, for up to %v", words.Plural(shards, "shard"), longest.Round(time.Second))
	}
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

// blameQuota adds to each loss that a quota may have caused it.
func (n *mapping) blameQuota() {
	var atMs int64
	for _, c := range n.saved {
		atMs = max(atMs, c.ThrottledMs)
	}
	for i, t := range n.Troubles {
		if IsRecent(atMs, n.nowMs) && (t.Reason == Discarded || t.Reason == Expired) {
			n.Troubles[i].What += "; it last waited for " + readQuota + " at " + words.Time(atMs)
		}
	}
}

// stalls returns the number of shards whose records are due, and whose checkpoint nobody writes.
func (n *mapping) stalls() (shards int, longest time.Duration) {
	windowsMs := int64(n.stored.Settings.GetBatchingWindowS()+n.stored.Settings.GetTumblingWindowS()) * 1000
	finishedMs := make(map[uint32]int64) // the present, until a shard and its ancestors are finished
	for _, row := range n.Shards {       // parents come before their children
		sinceMs := max(n.stored.ModifiedMs, n.stored.ActivatedMs, n.saved[row.Number].GetWrittenMs())
		for _, parent := range n.stream.Shard(row.Number).Parents {
			sinceMs = max(sinceMs, finishedMs[parent])
		}
		if finishedMs[row.Number] = n.nowMs; row.State == Finished {
			finishedMs[row.Number] = sinceMs
		}
		if row.Lag == nil || row.Error != "" {
			continue
		}
		if d := time.Duration(min(n.nowMs-sinceMs, int64(row.Lag.Seconds*1000))-windowsMs) * time.Millisecond; d > stallTime {
			shards, longest = shards+1, max(longest, d)
		}
	}
	return shards, longest
}

func (n *mapping) findLosses(p *MappingProgress, missed uint64, removal Removal) {
	if missed > 0 || IsRecent(p.ExpiredMs, n.nowMs) {
		do := "let the mapping catch up"
		if !n.stored.Enabled {
			do = "run " + n.command("resume") + " or delete the mapping"
		}
		n.Troubles = append(n.Troubles, removal.loss(words.Plural(p.Expired, "record"), "before delivery", do))
	}
	if IsRecent(p.automaticDiscardMs, n.nowMs) {
		what := words.Plural(p.Discarded, "record")
		if p.Discarded == 0 { // they count when the checkpoint passes them
			what = "records"
		}
		n.trouble(Discarded, n.command("describe")+" shows why; fix the cause before the records expire, then "+n.rewindAdvice(),
			"has discarded %s, most recently at %s", what, words.Time(p.DiscardedMs))
	}
	// After a change, a filter that few records pass gets some time.
	never := p.Filtered > 0 && p.Handled+p.Discarded == 0 && p.HandledMs == 0
	changedMs := max(n.stored.ModifiedMs, n.stored.ActivatedMs)
	lately := max(p.HandledMs, p.DiscardedMs) < changedMs && p.FilteredMs > changedMs+stallTime.Milliseconds()
	if len(n.stored.Settings.GetFilters()) > 0 && p.FailingShards == 0 && (never || lately) {
		what := "since its last change"
		if never {
			what = fmt.Sprintf("so far: %s, %s of them not JSON", words.Count(p.Filtered), words.Count(p.NotJSON))
		}
		n.trouble(FiltersAll, "if records should pass, try the filters with 'shardstream mapping create --dry-run'; "+
			"correct them with 'shardstream mapping update', then "+n.rewindAdvice(), "has filtered out every record %s", what)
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
	has := func(r Reason) bool {
		return slices.ContainsFunc(n.Troubles, func(t Trouble) bool { return t.Reason == r })
	}
	p := n.Mapping.Progress
	if p == nil {
		return ""
	}
	// A checkpoint that release 1.0.0 has stored has no time of a success. Its discard then counts as the last result only while it is recent.
	discardedLast := p.automaticDiscardMs >= cmp.Or(p.HandledMs, 1) && (p.HandledMs > 0 || p.Handled == 0 || has(Discarded))
	switch {
	case p.WaitsAfterRestore:
		return "PROBLEM: The mapping waits after a restore, until an operator resumes deliveries"
	case has(Unattended):
		return "PROBLEM: No gateway works on the mapping"
	case n.failedLast || discardedLast:
		return "PROBLEM: Function call failed"
	case has(Stalled):
		return "PROBLEM: Records wait, and no call has finished"
	case has(Expired):
		return "PROBLEM: Records expired before delivery"
	case has(Throttled):
		return "PROBLEM: A quota of the tenant slows the mapping"
	case p.Handled > 0 || p.HandledMs > 0:
		return "OK"
	}
	return "No records processed"
}
