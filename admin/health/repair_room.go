package health

import (
	"fmt"
	"slices"

	"shardstream/internal/text"
	"shardstream/placement"
)

// RepairRoom says whether the other brokers could take the replicas of the broker or zone whose loss would be worst.
type RepairRoom struct {
	Kind    string `json:"kind"` // broker or zone
	Name    string `json:"name"`
	Bytes   int64  `json:"bytes"`
	Missing int64  `json:"missingBytes"` // 0 if they fit
}

func (r RepairRoom) String() string {
	if r.Missing == 0 {
		return fmt.Sprintf("the replicas of any one lost %s would fit on the other disks", r.Kind)
	}
	return fmt.Sprintf("if %s %s is lost, its replicas (%s) will not fit on the other disks: about %s are missing",
		r.Kind, r.Name, text.Bytes(r.Bytes), text.Bytes(r.Missing))
}

// RepairRooms returns the worst loss of a broker, and of a zone. It omits losses that leave too few brokers for a repair,
// and returns nothing while a disk is unknown.
func RepairRooms(v *View) []RepairRoom {
	all := []RepairRoom{}
	disks := make(map[string]placement.Disk)
	// These map each broker to its failure domain: to itself, and to its zone.
	brokers, zones := make(map[string]string), make(map[string]string)
	for _, b := range v.Brokers() {
		if b.Draining {
			continue
		}
		d := v.Disk(b.NodeId)
		if d == nil {
			return all
		}
		disks[b.NodeId] = d.space()
		brokers[b.NodeId] = b.NodeId
		zones[b.NodeId] = b.Zone
	}
	if len(disks) <= placement.GroupSize {
		return all
	}
	all = append(all, worstLoss(v, disks, "broker", brokers), worstLoss(v, disks, "zone", zones))
	return slices.DeleteFunc(all, func(r RepairRoom) bool { return r.Name == "" })
}

// worstLoss returns the failure domain whose loss would leave the most bytes without room. domainOf has each broker's domain.
//
// A surviving broker can't take a second replica of a shard that it already has. The sizes of single shards are unknown here, so
// the estimate treats all replicas of a domain as equally large. For example, if a survivor has the shards of a quarter of the
// domain's replicas, it is eligible for three quarters of the domain's bytes, as far as its disk has room.
func worstLoss(v *View, disks map[string]placement.Disk, kind string, domainOf map[string]string) (worst RepairRoom) {
	type pair struct{ domain, node string }
	replicas := make(map[string]int) // in each domain
	shared := make(map[pair]int)     // the replicas in a domain whose shard is also on a broker
	for shard := range v.shards {
		for _, r := range shard.Replicas {
			replicas[domainOf[r.NodeId]]++
			for _, other := range shard.Replicas {
				shared[pair{domainOf[r.NodeId], other.NodeId}]++
			}
		}
	}
	for domain, count := range sorted(replicas) {
		r := RepairRoom{Kind: kind, Name: domain}
		var survivors []string
		for node, d := range disks {
			if domainOf[node] == domain {
				r.Bytes += d.Used
			} else {
				survivors = append(survivors, node)
			}
		}
		r.Missing = r.Bytes
		for _, node := range survivors {
			eligible := r.Bytes - r.Bytes/int64(count)*int64(shared[pair{domain, node}])
			r.Missing -= min(r.Missing, eligible, max(0, disks[node].Room(placement.CopyLimit)))
		}
		isRepairable := domain != "" && len(survivors) >= placement.GroupSize
		if isRepairable && (worst.Name == "" || r.Missing > worst.Missing) {
			worst = r
		}
	}
	return worst
}
