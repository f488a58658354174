package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// namedStreams is how many streams the finding about saturated disks names at most.
	namedStreams = 3
	// minorLoad hides the streams that have less than one part in minorLoad of the busiest stream's traffic.
	minorLoad = 20
)

// isSaturated reports whether load, and not a fault, makes a broker's disk slow.
func (x *examiner) isSaturated(node string) bool {
	status := x.v.Nodes[node].Status
	isThisDisk := func(d *pb.LoadedDisk) bool { return d.NodeId == node && d.Saturated }
	return x.slow[node] == nil && (status.GetSaturation() != nil || slices.ContainsFunc(status.GetSlowVerdicts().GetLoadedDisks(), isThisDisk))
}

// saturatedDisks reports all saturated disks in one finding. It is only a note, because no record is at risk.
func (x *examiner) saturatedDisks() {
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(x.v.Nodes)), func(node string) bool { return !x.isSaturated(node) })
	if len(nodes) == 0 {
		return
	}
	var sync time.Duration
	for _, node := range nodes {
		sync = max(sync, time.Duration(x.v.Nodes[node].Status.FsyncNs))
	}
	cause := ""
	if streams := x.busiestStreams(nodes); len(streams) > 0 {
		cause = "; most traffic is from " + strings.Join(streams, ", ")
	}
	x.noteTopic("broker", "reduce the load, use faster disks, or add brokers; see ShardstreamDisksSaturated in docs/runbooks/alerts.md",
		"the disks are saturated, so puts are slow: an fsync takes up to %v on %s %s%s",
		sync.Round(time.Millisecond), choose(len(nodes), "broker", "brokers"), strings.Join(nodes, ", "), cause)
}

// busiestStreams describes the streams with the most traffic at the shard leaders on some brokers.
func (x *examiner) busiestStreams(nodes []string) (described []string) {
	type load struct{ written, read int64 }
	loads := make(map[string]load)
	for _, node := range nodes {
		for _, l := range x.v.Nodes[node].Status.GetSaturation().GetStreams() {
			if s := x.v.Meta.Stream(l.StreamId); s != nil {
				loads[s.Name] = load{loads[s.Name].written + l.WrittenPerSecond, loads[s.Name].read + l.ReadPerSecond}
			}
		}
	}
	total := func(name string) int64 { return loads[name].written + loads[name].read }
	names := slices.SortedFunc(maps.Keys(loads), func(a, b string) int { return cmp.Compare(total(b), total(a)) })
	for _, name := range names[:min(len(names), namedStreams)] {
		if total(name) >= total(names[0])/minorLoad {
			l := loads[name]
			described = append(described, fmt.Sprintf("stream %s (%s/s written, %s/s read)", name, text.Bytes(l.written), text.Bytes(l.read)))
		}
	}
	return described
}
