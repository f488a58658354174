package leasestore

import (
	"maps"
	"slices"
	"strconv"

	pb "shardstream/proto/shardstream/v1"
)

const (
	// A sweep is a pass over all tables with a time to live. One call of Expire continues it for at most sweepWork units of work,
	// which is about 1,000 leases, and deletes at most sweepDeletions items (L3).
	sweepWork      = 4 << 20
	sweepDeletions = 100

	// maxOverdue is five years in seconds. Like DynamoDB, the store takes an older time, such as 0 or a
	// duration, for a mistake, and keeps the item.
	maxOverdue = 5 * 365 * 24 * 3600
)

// setTimeToLive changes a definition, unless the change is not from off to on or the reverse.
func setTimeToLive(def *pb.Table, ttl *pb.TimeToLive) *pb.LeaseFailure {
	switch current := def.ExpiryAttribute; {
	case !validName(ttl.Attribute):
		return malformed("time to live")
	case current == "" && !ttl.Enabled:
		return invalid("TimeToLive is already disabled")
	case current == "":
		def.ExpiryAttribute = ttl.Attribute
	case current != ttl.Attribute:
		return invalid("TimeToLive is active on a different AttributeName: current AttributeName is %s", current)
	case ttl.Enabled:
		return invalid("TimeToLive is already enabled")
	default:
		def.ExpiryAttribute = ""
	}
	return nil
}

// Expire continues the sweep over the tables with a time to live, and deletes the expired items that
// it finds. The caller must treat the changes like those of Execute. more reports whether the call has
// stopped at its limit of deletions, so that the next call is likely to find more.
func (s *Store) Expire(nowMs int64) (changes []*pb.LeaseChange, more bool) {
	c, from := call{work: sweepWork}, s.sweep
	s.sweep = Cursor{}
	for _, name := range slices.Sorted(maps.Keys(s.tables)) {
		t := s.tables[name]
		if name < from.table || t.def.ExpiryAttribute == "" {
			continue
		}
		if name > from.table {
			from.key = ""
		}
		var expired []*row
		attribute := names{t.def.ExpiryAttribute: true}
		t.indexes[0].entries.AscendGreaterOrEqual(entry{key: from.key}, func(e entry) bool {
			if isDue(Get(attribute.scalars(e.row.data), t.def.ExpiryAttribute), nowMs) {
				expired = append(expired, e.row)
			}
			more = len(changes)+len(expired) == sweepDeletions
			// At either limit, remember where to continue. A key plus a zero byte is the first string after that key.
			if !c.spend(e.row.weight) || more {
				s.sweep = Cursor{table: name, key: e.key + "\x00"}
			}
			return s.sweep.table == ""
		})
		for _, r := range expired {
			changes = append(changes, deletion(t, t.indexes[0].keyNames.scalars(r.data)))
			s.used = s.used.plus(t.replace(r, nil))
		}
		if s.sweep.table != "" {
			break
		}
	}
	return changes, more
}

// isDue reports whether v is a number of Unix seconds that has passed. v may be nil.
func isDue(v *pb.Value, nowMs int64) bool {
	if v.GetType() != pb.Value_TYPE_N {
		return false
	}
	seconds, _ := strconv.ParseFloat(string(v.Scalar), 64) // the range of a float64 covers all numbers
	overdue := float64(nowMs)/1000 - seconds
	return overdue > 0 && overdue <= maxOverdue
}
