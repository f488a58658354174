package mirrorcheck

import (
	"cmp"

	"shardstream/internal/loss"
)

// A loss is a side effect of a promotion or a release that the operator must accept by its name (package loss).

// These are the names by which an operator accepts the losses of a mirror command. See also loss.Unchecked.
const (
	LossUnfenced   = "unfenced"   // the source still accepts puts
	LossRecords    = "records"    // records stay at the source, or a consumer skips them
	LossStreams    = "streams"    // streams of the source have no mirror
	LossConsumers  = "consumers"  // consumers of the source are missing or paused
	LossDuplicates = "duplicates" // records are processed twice
	LossSettings   = "settings"   // important settings differ

	LossBroken    = "broken"    // an existing mirror does not protect its source
	LossFailover  = "failover"  // a replacement abandons a failover
	LossUnrelated = "unrelated" // a replacement's source only has the same name
	LossOlder     = "older"     // a replacement discards records from before the source's oldest one
	LossLimit     = "limit"     // a size limit deletes records of a mirror
)

var lossNames = map[RiskEffect]string{
	RiskLoses: LossRecords, RiskRepeats: LossDuplicates, RiskStalls: LossConsumers, RiskChanges: LossSettings, RiskUnknown: loss.Unchecked,
}

// Loss returns the risk as a reason to refuse a promotion.
func (r Risk) Loss() loss.Loss {
	return loss.Loss{Name: cmp.Or(r.LossName, lossNames[r.Effect]), Cause: r.String()}
}

func lossesOf(risks []Risk) (losses []loss.Loss) {
	for _, r := range risks {
		if r.IsLoss() {
			losses = append(losses, r.Loss())
		}
	}
	return losses
}

// PromotionLosses returns what a promotion with this status would lose or repeat, beyond the usual lag.
func (m *Mirror) PromotionLosses() []loss.Loss {
	losses := lossesOf(m.Risks())
	for _, t := range m.Tables {
		if t.IsActive() {
			losses = append(losses, m.activityLoss(t))
		}
	}
	return losses
}

func (m *Mirror) activityLoss(t MirrorTable) loss.Loss {
	return loss.Named(LossDuplicates, "a scan %d s ago showed that a worker at the source writes to the table %s. "+
		"While it runs, both sites can process each record", max(0, m.NowMs-t.ActiveMs)/1000, t.Name)
}

// ReleaseLosses returns what the application of a table would skip or repeat if it moved to the mirror now.
func (m *Mirror) ReleaseLosses(t MirrorTable) []loss.Loss {
	if m.Problem != "" {
		return []loss.Loss{loss.Named(loss.Unchecked,
			"it is unknown whether the table %s was copied, and whether its application still runs at the source: %s", t.Name, m.Problem)}
	}
	var losses []loss.Loss
	for _, r := range m.tableRisks(t) {
		if r.IsLoss() {
			losses = append(losses, loss.Named(r.Loss().Name, "the release %s %s", r.Effect, r.What))
		}
	}
	switch {
	case t.IsActive():
		losses = append(losses, m.activityLoss(t))
	case t.ComparedMs == 0 || !m.IsFresh(t.AgeSeconds):
		losses = append(losses, loss.Named(loss.Unchecked, "it is unknown whether the application of the table %s still runs at the source", t.Name))
	}
	return losses
}

// OfStream puts a stream's name before the cause of each loss.
func OfStream(name string, losses []loss.Loss) (named []loss.Loss) {
	for _, l := range losses {
		named = append(named, loss.Named(l.Name, "%s: %s", name, l.Cause))
	}
	return named
}
