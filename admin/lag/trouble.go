package lag

import (
	"fmt"
	"time"
)

// Reason names a way in which a consumer loses records or stands still. It is a label of a metric.
type Reason string

const (
	Unattended Reason = "unattended" // nobody works on the consumer
	Failing    Reason = "failing"    // its attempts fail, and it repeats them
	Stalled    Reason = "stalled"    // records wait, and it reports neither progress nor a failure
	Stopped    Reason = "stopped"    // an application has unread records and no workers
	Warning    Reason = "warning"    // a channel delivers, but has noticed a problem at its destination
	Throttled  Reason = "throttled"  // it is behind, and waits for a tenant's quota
	Discarded  Reason = "discarded"  // it has given up records within LossShown, without a user's request
	Dropped    Reason = "dropped"    // a channel has left out values within LossShown, and its schema is unchanged since
	Expired    Reason = "expired"    // records were removed before it got to them; see Cause
	AtRisk     Reason = "at-risk"    // a warning before Expired; it is never among the Troubles that Measure returns
	FiltersAll Reason = "filters-all"
	Broken     Reason = "broken"   // a mirror has stopped for good
	Behind     Reason = "behind"   // a mirror lags by more than its polls explain
	Withheld   Reason = "withheld" // a mirror serves no records, because it can't follow the policies of its source
	// Only a mirror that covers its role has these reasons.
	Incomplete  Reason = "incomplete"  // its source has consumers, lease tables or a policy that it lacks
	Unprotected Reason = "unprotected" // streams of its role have no mirror, or can't be listed
)

// LossShown is how long a loss stays a trouble. The totals keep it after that.
const LossShown = time.Hour

// Trouble is a loss or a standstill of a consumer. The command line, the console, the findings of `cluster status` and
// the metrics all show it, so it has no text of a function or a record.
type Trouble struct {
	Reason Reason `json:"reason"`
	What   string `json:"what"` // a predicate, such as "has discarded 3 records"
	Do     string `json:"do"`
}

// trouble adds a trouble. A consumer has at most one for each reason.
func (n *Consumer) trouble(reason Reason, do, what string, args ...any) {
	n.Troubles = append(n.Troubles, Trouble{reason, fmt.Sprintf(what, args...), do})
}

// ResumeAdvice is the remedy for the mappings and channels that wait after a restore.
const ResumeAdvice = "if this cluster replaces the one that made the backup, run 'shardstream cluster resume-deliveries'"

// waitsAfterRestore adds the trouble of a mapping or a channel that would run if the cluster were not restored.
func (n *Consumer) waitsAfterRestore() { n.trouble(Unattended, ResumeAdvice, "waits after a restore") }

// IsRecent reports whether a loss at a time is still a trouble.
func IsRecent(atMs, nowMs int64) bool { return atMs > 0 && nowMs-atMs < LossShown.Milliseconds() }
