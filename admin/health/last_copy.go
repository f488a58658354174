package health

import (
	"cmp"
	"slices"

	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// LastCopy is a copy on a broker's disk with acknowledged records that the shard's current log lacks, so that readers do not get
// them. The broker keeps the copy until an operator releases it (I29).
type LastCopy struct {
	Stream  string `json:"stream"`
	Shard   string `json:"shard"`
	Node    string `json:"node"`
	Start   uint64 `json:"start"` // first offset
	Records uint64 `json:"records"`
	// Acknowledged counts the first records, which were certainly committed. The others may have been.
	Acknowledged uint64 `json:"acknowledged"`

	Title string         `json:"-"`
	Ref   *pb.ReplicaRef `json:"-"`
}

// LastCopies returns the last copies that wait for an operator.
func (v *View) LastCopies() []LastCopy {
	copies := []LastCopy{}
	for s := range v.Meta.All {
		for _, shard := range s.Shards {
			for _, c := range metadata.LastCopies(shard) {
				copies = append(copies, LastCopy{
					Stream: s.Name, Shard: stream.ShardName(shard.Number), Node: c.NodeId, Title: v.shardTitle(shard),
					Start: c.Start, Records: Records(c.Start, c.End), Acknowledged: Records(c.Start, c.Committed),
					Ref: &pb.ReplicaRef{StreamId: shard.StreamId, Shard: shard.Number, ReplicaId: c.ReplicaId},
				})
			}
		}
	}
	slices.SortStableFunc(copies, func(a, b LastCopy) int { return cmp.Compare(a.Title, b.Title) })
	return copies
}

// lastCopies reports each broker that has last copies, and how to save their records.
func (x *examiner) lastCopies() {
	shards := groups[string]{} // all three are by broker
	records, acknowledged := make(map[string]uint64), make(map[string]uint64)
	for _, c := range x.v.LastCopies() {
		shards.add(c.Node, c.Title)
		records[c.Node] += c.Records
		acknowledged[c.Node] += c.Acknowledged
	}
	for node, t := range sorted(shards) {
		command := "shardstream cluster salvage --node " + node
		save := command + " --to salvaged-" + node + ".jsonl"
		do := "keep its disk, and save the records: " + save + " --release"
		if !x.answers[node] {
			do = "start broker " + node + "; only if its disk is permanently lost: " + command + " --release"
		} else if x.v.Nodes[node].Status.GetTlsMode() != "" {
			do = "keep its disk, and save the records with a backup certificate: " + save + "; then with an operator certificate: " + command + " --release"
		}
		x.find(Critical, do, "broker %s has the last copy of %s, of which at least %s had been acknowledged; readers do not get them: %s",
			node, text.Plural(records[node], "record"), text.Count(acknowledged[node]), t)
	}
}

// lackingLeaders reports leaders that serve without committed records, and can neither get them nor give them up yet.
func (x *examiner) lackingLeaders() {
	shards := groups[string]{} // all three are by the broker that has the records
	records, remedy := make(map[string]uint64), make(map[string]string)
	leaders := x.v.Leaders()
	for shard := range x.v.shards {
		for _, f := range leaders[shard.Leader].GetFollowers() {
			if f.Ahead == 0 {
				continue
			}
			shards.add(f.NodeId, x.v.shardTitle(shard))
			records[f.NodeId] += f.Ahead
			remedy[f.NodeId] = "if this lasts, restart the leader, broker " + metadata.LeaderNode(shard)
			if down := x.downHolders(shard); len(down) > 0 {
				remedy[f.NodeId] = "start " + someOf(len(down), down)
			}
		}
	}
	for node, t := range sorted(shards) {
		x.find(Critical, "keep its disk, and "+remedy[node], "broker %s has %s that the leader lacks, including acknowledged ones: %s",
			node, text.Plural(records[node], "record"), t)
	}
}

// alarms reports the brokers whose copy of a shard has recently lacked records that it must have. These findings are only notes,
// because lastCopies and lackingLeaders report the records that are still missing.
func (x *examiner) alarms() {
	alarms := make(map[string]*pb.Alarm)
	for _, n := range sorted(x.v.Nodes) {
		for _, a := range n.Status.GetAlarms() {
			alarms[a.Suspect] = a
		}
	}
	for node, a := range sorted(alarms) {
		title := "a deleted shard"
		if s := x.v.Meta.Stream(a.StreamId); s != nil && s.Shard(a.Shard) != nil {
			title = x.v.shardTitle(s.Shard(a.Shard))
		}
		x.find(Note, "find out whether a disk of this shard came from a snapshot, or loses its write cache in a power cut",
			"in the last 15 minutes, broker %s had an incomplete copy of %s: %s", node, title, a.What)
	}
}
