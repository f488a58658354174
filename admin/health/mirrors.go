package health

import (
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	pb "shardstream/proto/shardstream/v1"
)

const listMirrors = "see 'shardstream mirror list'"

// mirrors reports the troubles of mirrors. The metadata shows a break at once. The other troubles need a measurement,
// which can be some seconds old.
func (x *examiner) mirrors() {
	list := x.v.Mirrors
	if list == nil {
		var totals *pb.LagTotals
		for _, n := range sorted(x.v.Nodes) {
			if reported := n.Status.GetLag(); totals == nil {
				totals = reported
			}
		}
		if list = mirrorcheck.MirrorsFromTotals(x.v.Meta, totals); totals == nil && len(list) > 0 {
			x.noteOn(Consumer{Kind: lag.MirrorKind, Reason: Unmeasured}, listMirrors,
				"the state of mirrors is unknown: the leader of the metadata has not measured them")
		}
	}
	for _, m := range list {
		for _, t := range m.Troubles {
			x.trouble(lag.MirrorKind, m.Stream, m.Stream, t)
		}
	}
}
