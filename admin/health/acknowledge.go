package health

import (
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// With --acknowledge two, a put commits once any two of a shard's three in-sync replicas have it, instead of all three.

// Acknowledge returns a value of --acknowledge.
func Acknowledge(two bool) string {
	if two {
		return "two"
	}
	return "all"
}

// acknowledge returns the node's --acknowledge, or "" if the node has not reported its status.
func (n *Node) acknowledge() string {
	if n.Status == nil {
		return ""
	}
	return Acknowledge(n.Status.AcknowledgeTwo)
}

// acknowledge reports why --acknowledge two does not apply to all shards. The findings are only notes,
// because no record is at risk, and because the rolling restart that ends them waits for a healthy cluster.
func (x *examiner) acknowledge() {
	nodes, brokers := make(map[string][]string), x.v.Brokers()
	for _, b := range brokers {
		setting := x.v.Nodes[b.NodeId].acknowledge()
		nodes[setting] = append(nodes[setting], b.NodeId)
	}
	switch {
	case len(nodes["two"]) == 0:
	case len(brokers) < 3:
		x.find(Note, "add brokers; until then, puts wait for all in-sync replicas", "--acknowledge two has no effect with fewer than three brokers")
	case len(nodes["all"]) > 0:
		x.find(Note, "start all brokers with the same --acknowledge; until then, each shard follows the setting of its leader",
			"--acknowledge is two on %s, and all on %s", strings.Join(nodes["two"], ", "), strings.Join(nodes["all"], ", "))
	}
}

// secondCopy returns the remedy for an offline shard with a spare. Any one member may lack committed records, so the next leader
// must compare its log with those of shard.Spare other members (I2). An election therefore needs shard.Spare+1 running members.
// sound names the brokers of the intact members.
func (x *examiner) secondCopy(shard *pb.Shard, sound []string) string {
	down := slices.DeleteFunc(slices.Clone(sound), func(node string) bool { return x.live[node] })
	switch missing := int(shard.Spare) + 1 - (len(sound) - len(down)); {
	case missing <= 0:
		return "wait a few seconds: a leader is being elected"
	case missing > len(down):
		return "only " + someOf(len(sound), sound) + " has an intact copy; see what it has, and continue with it: " + RecoverCommand(nil)
	case len(down) == len(sound):
		return "start " + someOf(missing, down)
	default:
		return "start " + someOf(missing, down) + "; only if the disks are permanently lost, continue with the copy that is left: " + RecoverCommand(down)
	}
}
