package autoupgrade

import (
	"context"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// The commands of 1.1.0 and 1.2.0 report a hold if a broker's status has a higher feature level than its registration. Their
// requests equal those of 1.3.0, which needs that level. So a broker hides its level only in a cluster that still has the level of
// those releases, and only if that keeps them from reporting a hold.

// firstLevel is the feature level of 1.3.0, the first release that knows FinishesUpgrade.
const firstLevel = metadata.FeatureMirrorTrims

// HideLevel moves the feature level in this broker's status to a field that older commands ignore, if they would
// otherwise report a hold that no broker has.
func (f *Finisher) HideLevel(status *pb.NodeStatusResponse) {
	if status.FinishesUpgrade && !f.looksHeld.Load() && !f.Control.Meta.State().AllHave(firstLevel) {
		status.FeatureLevel, status.HiddenFeatureLevel = 0, status.FeatureLevel
	}
}

// checkHolders notes whether another broker holds the upgrade, or runs 1.3.0, which never hides its level.
func (f *Finisher) checkHolders(ctx context.Context) {
	state := f.Control.Meta.State()
	if state.AllHave(firstLevel) {
		return
	}
	looksHeld := false
	for node, status := range f.statuses(ctx) {
		level := status.GetFeatureLevel()
		if level > state.Broker(node).GetFeatureLevel() && (!status.FinishesUpgrade || level == firstLevel) {
			looksHeld = true
		}
	}
	f.looksHeld.Store(looksHeld)
}
