package lag

import (
	"cmp"
	"slices"
	"time"

	words "shardstream/internal/text"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file decides what needs attention. The code of each kind only collects facts, and supplies the words that are
// specific to its kind.

// A consumer is unattended if it has had no owner for longer than it takes to get one. That time depends on how owners claim work.
const (
	// HandoverTime applies if a gateway holds an assignment all the time.
	HandoverTime = 20 * time.Second
	// roundPause applies if a gateway claims each round. It can wait this long before a retry.
	roundPause = time.Minute
	// workerPause applies if clients fetch the records. It is well above the pauses of `shardstream work`.
	workerPause = 5 * time.Minute
)

const (
	stallTime = time.Minute // how long due records may wait without progress
	// riskyShare is the share of a retention period or a size limit above which unfinished records are about to be lost.
	riskyShare = 0.75
	// LossShown is how long a loss stays a trouble. The totals keep it after that.
	LossShown = time.Hour
)

// behindAfter returns the lag above which a consumer is behind. The alert ShardstreamReadersBehind has the same rule.
func behindAfter(s *metadata.Stream) time.Duration {
	return min(6*time.Hour, metadata.Retention(s.Stream)/4)
}

// IsRecent reports whether a loss at a time is still a trouble.
func IsRecent(atMs, nowMs int64) bool { return atMs > 0 && nowMs-atMs < LossShown.Milliseconds() }

// facts is the judge's input, besides a consumer's lag. The zero value describes a consumer without problems.
type facts struct {
	nowMs      int64         // cluster time
	normalWait time.Duration // how long its settings let records wait

	fenced            bool // a fence or a restore of its stream has stopped it
	waitsAfterRestore bool

	ownerless time.Duration // how long it has lacked an owner while it needed one
	claimTime time.Duration // HandoverTime, roundPause or workerPause
	noOwner   wording

	failures  []failure // those that last
	throttled wording
	obstacle  wording       // why records wait, if that is known
	overdue   time.Duration // how long due records have waited without progress or a failure
	stall     wording

	lost      loss
	discarded event
	dropped   event
	lossNote  string // follows the text of a loss
	warning   wording
	filtered  wording // set if no record passes

	// Only the exporter finds limitUsed and keyUnusable. Other measurements get keyUnusable and exportedRisk from it.
	limitUsed    float64 // the share of the stream's size limit that its backlog takes
	keyUnusable  bool    // another consumer of the stream has found that
	exportedRisk wording
}

// failure is why a consumer's attempts fail.
type failure struct {
	unreadable stream.Unreadable // "" if the consumer can read its stream
	wording                      // used only if it can
	detail     string            // see Trouble.Detail
}

// event is something that is a trouble while it lasts, and for LossShown after it has last happened.
type event struct {
	lasts bool
	atMs  int64
	wording
}

func (e event) isRecent(nowMs int64) bool { return e.lasts || IsRecent(e.atMs, nowMs) }

// loss describes records that were removed before a consumer had finished them.
type loss struct {
	lasts   bool // its position is still before them
	atMs    int64
	amount  string // such as "3 records"
	when    string // such as "before delivery"
	catchUp string // how the consumer can keep up
}

func (f *facts) isUnattended() bool { return f.ownerless > f.claimTime && !f.fenced }

// judge sets a consumer's troubles. Those that stop its progress come first.
func (n *Consumer) judge(m *metadata.View) {
	s, f := m.StreamByName(n.Stream), &n.facts
	n.judgeProgress(s != nil && metadata.PausedAfterRestore(s.Stream))
	n.judgeLosses(LastRemoval(m, s))
	if s != nil && n.Lag != nil && n.Lag.Records > 0 && !n.Standby {
		n.judgeBacklog(m, s)
	}
	n.report(Warning, f.warning)
	n.report(FiltersAll, f.filtered)
	if n.Problem != "" && n.Kind.isDelivery() && !n.isBlocked() { // other consumers have no position until their first checkpoint
		n.report(Unmeasured, wording{"can't be measured", n.seeDescription()})
	}
}

func (n *Consumer) judgeProgress(isRestored bool) {
	f := &n.facts
	switch {
	case f.waitsAfterRestore:
		n.report(Unattended, wording{"waits after a restore", ResumeAdvice})
		return
	case f.isUnattended(): // its failures are old
		n.report(Unattended, f.noOwner)
		return
	}
	for _, failure := range f.failures {
		n.report(failure.reason(), failure.explain(n))
	}
	if n.Standby { // its records are meant to wait
		return
	}
	if f.keyUnusable && n.mayWaitForKey() {
		n.report(KeyUnusable, failure{unreadable: stream.KeyUnusable}.explain(n))
		return
	}
	n.report(Throttled, f.throttled)
	if f.fenced && isRestored {
		n.report(Stalled, wording{"is paused since the restore of its stream", PausedAdvice})
	} else if f.fenced {
		n.report(Stalled, wording{"rests, because its stream's fence has stopped it", UnfenceAdvice})
	}
	n.report(Stalled, f.obstacle)
	if f.overdue > stallTime {
		n.report(Stalled, f.stall)
	}
}

// mayWaitForKey reports whether an unusable encryption key could explain why the consumer's records wait. It applies only to
// consumers whose clients read the records themselves, such as applications and queues. The cluster does not see the errors of
// those clients, so it infers the cause from another consumer of the stream (shareKeyFailures).
func (n *Consumer) mayWaitForKey() bool {
	clientsRead := !n.Kind.isDelivery() || metadata.IsPulled(string(n.Kind))
	if !clientsRead || n.Standby || n.facts.fenced || n.Lag == nil {
		return false
	}
	return n.facts.obstacle.what != "" || n.Lag.Seconds > stallTime.Seconds()
}

func (f failure) reason() Reason {
	switch f.unreadable {
	case stream.DeniedByPolicy:
		return Denied
	case stream.KeyUnusable:
		return KeyUnusable
	case stream.ReadFailed:
		return Unreadable
	}
	return Failing
}

func (f failure) explain(n *Consumer) wording {
	const resumes = " before the records expire; it then resumes by itself"
	switch f.unreadable {
	case stream.DeniedByPolicy:
		return advise("exempt its delivery role from the policy's Deny"+resumes, "can't read, because %s", f.unreadable)
	case stream.KeyUnusable:
		return advise("enable the key, or give it to all gateways,"+resumes, "can't read, because %s", f.unreadable)
	case stream.ReadFailed:
		return advise("check the stream's shards and the archive, and fix the cause"+resumes, "%s", f.unreadable)
	}
	return f.wording
}

func (n *Consumer) judgeLosses(removal Removal) {
	f := &n.facts
	if f.lost.lasts || IsRecent(f.lost.atMs, f.nowMs) {
		w := removal.explain(f.lost)
		n.report(Expired, wording{w.what + f.lossNote, w.do})
	}
	if f.discarded.isRecent(f.nowMs) {
		n.report(Discarded, wording{f.discarded.what + f.lossNote, f.discarded.do})
	}
	if f.dropped.isRecent(f.nowMs) {
		n.report(Dropped, f.dropped.wording)
	}
}

// judgeBacklog judges the age and the size of unfinished records.
func (n *Consumer) judgeBacklog(m *metadata.View, s *metadata.Stream) {
	n.report(AtRisk, n.risk(m, s)) // also after a loss, because its alerts must keep paging while more records are at stake
	if age := seconds(n.Lag.Seconds); age > behindAfter(s)+n.facts.normalWait && !n.isBlocked() {
		n.report(Behind, advise("let it catch up, or delete it if nobody needs it; "+n.seeDescription(), "is %v behind", age.Round(time.Minute)))
	}
	// The readers of a mirror run at its source.
	if n.Kind.IsApplication() && n.Kind.CountsWorkers() && n.Workers == 0 && s.Mirror == nil {
		n.report(Stopped, wording{"has stopped: it has no workers", "start its workers, or delete its lease table if nobody needs the application"})
	}
}

func (n *Consumer) risk(m *metadata.View, s *metadata.Stream) wording {
	const about = "is about to lose records: it is behind by %.0f %% of the stream's "
	ofPeriod, ofLimit := n.periodUsed(m, s), n.facts.limitUsed
	switch {
	case ofLimit > max(riskyShare, ofPeriod):
		return advise("let it catch up, or "+raiseLimit(s.Stream), about+"size limit of %s", 100*ofLimit, words.Bytes(metadata.SizeLimit(s.Stream)))
	case ofPeriod > riskyShare:
		return advise("let it catch up, or raise the stream's retention", about+"retention period", 100*ofPeriod)
	}
	return n.facts.exportedRisk
}

// periodUsed returns the share of the retention period that the oldest unfinished record has used. Lag must not be nil.
func (n *Consumer) periodUsed(m *metadata.View, s *metadata.Stream) float64 {
	return metadata.PeriodUsed(m.Cluster, s.Stream, int64(n.Lag.Seconds*1000), n.facts.nowMs)
}

func (n *Consumer) isBlocked() bool {
	return slices.ContainsFunc(n.Troubles, func(t Trouble) bool { return t.Reason.stopsProgress() })
}

// seeDescription returns advice that omits an application's name, because clients choose it and it may need quotes.
func (n *Consumer) seeDescription() string {
	var name string
	if n.Kind.isDelivery() {
		name = n.Name
	}
	return "see 'shardstream consumers describe " + cmp.Or(name, "NAME") + "'"
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
