package placement

import (
	"maps"
	"slices"

	"shardstream/stream"
)

// These limits are shares of a disk's capacity. The rest is headroom for writes.
const (
	// DefaultHighWater is the usage above which a disk sheds load.
	DefaultHighWater = 0.80
	// CopyLimit is the usage up to which a copy may fill a disk.
	CopyLimit = 0.90
	// AbortLimit is the usage, counting copies at their final size, above which unfinished copies are aborted. Its
	// distance from CopyLimit keeps an aborted copy from starting again.
	AbortLimit = 0.95
	// These two replace CopyLimit and AbortLimit for a shard that accepts no writes without the copy.
	blockedCopyLimit  = 0.97
	blockedAbortLimit = 0.99
)

// Urgency says why a shard needs another replica.
type Urgency int

const (
	// Planned means that the shard has all its replicas, but one must leave.
	Planned Urgency = iota - 1
	// Degraded means that the shard lacks a replica, and accepts writes.
	Degraded
	// Blocked means that the shard has too few replicas to accept writes.
	Blocked
)

// CopyLimit returns the usage up to which a copy with this urgency may fill a disk.
func (u Urgency) CopyLimit() float64 {
	if u == Blocked {
		return blockedCopyLimit
	}
	return CopyLimit
}

// AbortLimit returns the usage above which a copy with this urgency is aborted.
func (u Urgency) AbortLimit() float64 {
	if u == Blocked {
		return blockedAbortLimit
	}
	return AbortLimit
}

// Disk is the space that a broker has for replicas, in bytes.
type Disk struct {
	Capacity int64 // the broker refuses puts when Used reaches this; 0 if the broker does not report it
	Used     int64
}

// Usage returns the used share of the capacity, or 0 if that is unknown.
func (d Disk) Usage() float64 {
	if d.Capacity == 0 {
		return 0
	}
	return float64(d.Used) / float64(d.Capacity)
}

// Room returns the bytes that the disk can take up to a limit. It is negative above the limit.
func (d Disk) Room(limit float64) int64 { return int64(limit*float64(d.Capacity)) - d.Used }

// Fits is the one rule for whether a replica fits on a disk.
func (d Disk) Fits(bytes int64, limit float64) bool { return d.Capacity == 0 || bytes <= d.Room(limit) }

// IsNegligible reports whether a replica is too small to matter on the disk, as a ledger or a new shard is.
func (d Disk) IsNegligible(bytes int64) bool { return bytes < d.Capacity/10_000 }

// A Space accounts for the disks during one plan. In a nil Space, everything fits.
type Space struct {
	Disks     map[stream.NodeID]Disk // Used counts each copy in progress at its final size
	HighWater float64

	waiting map[stream.NodeID]waitingCopies
}

type waitingCopies struct {
	replicas int
	bytes    int64
	limit    float64 // the lowest of the copies' limits
}

// A Shortage describes the copies that wait for space on one broker.
type Shortage struct {
	Node     stream.NodeID
	Replicas int
	Missing  int64 // bytes
}

// Clone returns a Space with the same disks, in which no copy waits.
func (s *Space) Clone() *Space {
	if s == nil {
		return nil
	}
	return &Space{Disks: maps.Clone(s.Disks), HighWater: s.HighWater}
}

func (s *Space) disk(node stream.NodeID) Disk {
	if s == nil {
		return Disk{}
	}
	return s.Disks[node]
}

func (s *Space) fits(bytes int64, limit float64, nodes ...stream.NodeID) bool {
	return !slices.ContainsFunc(nodes, func(node stream.NodeID) bool { return !s.disk(node).Fits(bytes, limit) })
}

// limitFor returns the usage up to which the repair of a shard may fill a node's disk.
func (s *Space) limitFor(sh Shard, node stream.NodeID) float64 {
	if sh.Urgency != Planned && s.disk(node).IsNegligible(sh.Bytes) {
		return blockedAbortLimit
	}
	return sh.Urgency.CopyLimit()
}

// reserve counts a copy that begins.
func (s *Space) reserve(bytes int64, node stream.NodeID) {
	if d := s.disk(node); d.Capacity != 0 {
		s.Disks[node] = Disk{d.Capacity, d.Used + bytes}
	}
}

// await notes a copy that waits, for each of the nodes on which it does not fit.
func (s *Space) await(bytes int64, limit float64, nodes ...stream.NodeID) {
	for _, node := range nodes {
		if s.fits(bytes, limit, node) {
			continue
		}
		if s.waiting == nil {
			s.waiting = make(map[stream.NodeID]waitingCopies)
		}
		w, known := s.waiting[node]
		if !known {
			w.limit = limit
		}
		s.waiting[node] = waitingCopies{w.replicas + 1, w.bytes + bytes, min(w.limit, limit)}
	}
}

// Shortages returns the brokers for which copies wait, sorted by node.
func (s *Space) Shortages() (all []Shortage) {
	if s == nil {
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(s.waiting)) {
		w := s.waiting[node]
		all = append(all, Shortage{node, w.replicas, w.bytes - s.Disks[node].Room(w.limit)})
	}
	return all
}
