package membudget

// partUsage describes a part, or a share that has parts.
type partUsage struct {
	bytes int64 // unused for a whole share
	parts int64 // how many of its own parts hold bytes
}

// Part returns a part of an owner's share, such as that of one stream. All parts count against the share, so an owner
// gains nothing from having many. The last quarter of the share is kept for the parts that hold little.
//
// A part can be divided once more by the same rule, such as among the stream's consumers.
func (s Share) Part(name string) Share {
	if s.part == "" {
		s.part = name
	} else {
		s.subpart = name
	}
	return s
}

// IsPartEmpty reports whether a part holds no bytes.
func (s Share) IsPartEmpty() bool {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.partHeldLocked() == 0
}

func (s Share) isPart() bool { return s.part != "" }

// parent returns the share or the part that s is a part of.
func (s Share) parent() Share {
	if s.subpart == "" {
		s.part = ""
	}
	s.subpart = ""
	return s
}

func (s Share) partHeldLocked() int64 { return s.budget.mu.parts[s].bytes }

// outerPartHeldLocked is like partHeldLocked, but includes the other subparts of the same part.
func (s Share) outerPartHeldLocked() int64 {
	s.subpart = ""
	return s.partHeldLocked()
}

// isPartFullLocked reports whether a part must leave the rest of the share to other parts.
func (s Share) isPartFullLocked() bool {
	if !s.isPart() {
		return false
	}
	_, rest := s.usageLocked()
	return rest < 0
}

// usageLocked returns how many bytes a share or a part holds, and how many more it can take. The rest is negative for a full
// part.
//
// A part is full if its parent is. Otherwise it may grow as long as one of these is true:
//   - The parent holds at most shareFactor times its own rest, so the parent's last quarter is still free.
//   - That would be so if each of the parent's parts held as much as this one. This opens the last quarter to small parts.
//
// For example, let a share have room for 100 bytes. A lone part is full above 75. If it holds 76, a second part can still grow
// until it holds about 14.
func (s Share) usageLocked() (held, rest int64) {
	if !s.isPart() {
		return s.ownerUsageLocked()
	}
	held = s.partHeldLocked()
	parentHeld, parentRest := s.parent().usageLocked()
	if parentRest < 0 {
		return held, parentRest
	}
	parts := s.budget.mu.parts[s.parent()].parts
	// Each line solves one of the two conditions for the x more bytes at which it ends:
	//
	//	parentHeld + x   = shareFactor * (parentRest - x)
	//	parts * (held+x) = shareFactor * (parentRest - x)
	untilLastQuarter := (shareFactor*parentRest - parentHeld) / (shareFactor + 1)
	untilEqualPart := (shareFactor*parentRest - parts*held) / (shareFactor + parts)
	return held, max(untilLastQuarter, untilEqualPart)
}

// ownerUsageLocked is usageLocked for a whole share. An owner can grow to three quarters of what the other owners leave.
func (s Share) ownerUsageLocked() (held, rest int64) {
	used := s.budget.mu.used
	free := s.budget.Size - used
	if s.owner == "" {
		return used, free
	}
	held = s.heldLocked()
	share := (held + free) / (shareFactor + 1) * shareFactor
	return held, max(share-held, 0)
}

func (s Share) addToPartLocked(n int64) {
	for ; s.isPart(); s = s.parent() {
		own, parent := s.budget.mu.parts[s], s.budget.mu.parts[s.parent()]
		if own.bytes == 0 {
			parent.parts++
		}
		own.bytes += n
		if own.bytes == 0 {
			parent.parts--
		}
		s.setUsageLocked(own)
		s.parent().setUsageLocked(parent)
	}
}

func (s Share) setUsageLocked(u partUsage) {
	if u == (partUsage{}) {
		delete(s.budget.mu.parts, s)
	} else {
		s.budget.mu.parts[s] = u
	}
}

// starvesOthers reports whether s is in the way of a waiting part that holds nothing.
func (s Share) starvesOthers() bool {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	for waiter := range s.budget.mu.waiters {
		// A waiter within a full part needs the memory of its siblings, and no other.
		if waiter.partHeldLocked() == 0 && (waiter.parent() == s.parent() || !waiter.isPartFullLocked()) {
			return true
		}
	}
	return false
}
