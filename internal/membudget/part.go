package membudget

// Part returns a part of an owner's share, such as that of one consumer. All parts count against the share, so an owner
// gains nothing from having many. The last quarter of the share is kept for the parts that hold little.
func (s Share) Part(name string) Share {
	s.part = name
	return s
}

func (s Share) partHeldLocked() int64 { return s.budget.mu.parts[s.owner][s.part] }

// isPartFullLocked reports whether a part must leave the rest of the share to other parts. That is so if the owner holds more
// than shareFactor times that rest, and would also do so if each of its parts held as much as this part.
func (s Share) isPartFullLocked() bool {
	if s.part == "" {
		return false
	}
	held, rest := s.usageLocked()
	parts := int64(len(s.budget.mu.parts[s.owner]))
	return min(held, parts*s.partHeldLocked())/shareFactor > rest
}

// usageLocked returns how many bytes the owner holds, and how many more it can take before its share is used up.
func (s Share) usageLocked() (held, rest int64) {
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
	if s.part == "" {
		return
	}
	parts := s.budget.mu.parts[s.owner]
	if parts == nil {
		parts = make(map[string]int64)
		s.budget.mu.parts[s.owner] = parts
	}
	parts[s.part] += n
	if parts[s.part] == 0 {
		delete(parts, s.part)
	}
	if len(parts) == 0 {
		delete(s.budget.mu.parts, s.owner)
	}
}
