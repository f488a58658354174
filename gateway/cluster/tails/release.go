package tails

// IsScarce reports whether the last event holds memory while too little is left for other readers.
func (r *Reader) IsScarce() bool { return r.held.IsScarce() }

// Release frees the memory of the last event, which the caller no longer uses.
func (r *Reader) Release() { r.held.Release() }

// Rewind is like Release for a caller that has not used all records of the last event. The next call of Next reads the rest
// from the leader again.
func (r *Reader) Rewind() {
	r.held.Release()
	if r.credited { // the event that was read ahead would leave a gap
		r.disconnect()
	}
	r.lacksRoom = true // makes Next reserve memory first, and open another cursor at the caller's position
}
