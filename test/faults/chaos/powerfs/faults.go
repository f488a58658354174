package powerfs

import (
	"fmt"
	"path"
	"slices"
	"sync"
	"time"
)

// Op is an operation that can fail.
type Op string

const (
	OpRead    Op = "read"
	OpWrite   Op = "write"
	OpSync    Op = "sync"    // fsync or fdatasync of a file
	OpSyncDir Op = "syncdir" // fsync of a directory
)

// Failure selects the operations that Mount.Fail makes fail with EIO.
type Failure struct {
	Op Op
	// Pattern selects paths by their last parts, such as "J-*.log" or "journal/*". ""
	// matches every path.
	Pattern string
	// Skip is the number of matching operations that succeed before the first failure.
	Skip int
	// Count is the number of operations that fail; 0: all.
	Count int
}

func (f Failure) validate() error {
	if !slices.Contains([]Op{OpRead, OpWrite, OpSync, OpSyncDir}, f.Op) {
		return fmt.Errorf("there is no operation %q", f.Op)
	}
	if _, err := path.Match(f.Pattern, ""); err != nil {
		return fmt.Errorf("pattern %q: %w", f.Pattern, err)
	}
	return nil
}

// faults decides which operations wait and which fail.
type faults struct {
	mu       sync.Mutex
	changed  chan struct{} // closed when the faults change
	hang     bool          // syncs block
	delay    time.Duration // of each sync
	failures []*Failure
	waiting  int // number of syncs that wait now
}

func newFaults() *faults { return &faults{changed: make(chan struct{})} }

// set changes the faults, and wakes all waiting operations.
func (f *faults) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	close(f.changed)
	f.changed = make(chan struct{})
}

// wait delays a sync if the disk is slow or hangs. It returns early if gone reports a
// power loss. As on a real disk, a signal does not end the wait.
func (f *faults) wait(gone func() bool) {
	f.mu.Lock()
	delay := f.delay
	if delay > 0 || f.hang {
		f.waiting++
		defer func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.waiting--
		}()
	}
	f.mu.Unlock()
	var late <-chan time.Time
	if delay > 0 {
		late = time.After(delay)
	}
	for {
		f.mu.Lock()
		hung, changed := f.hang, f.changed // read both under the lock, to miss no change
		f.mu.Unlock()
		if gone() || late == nil && !hung {
			return
		}
		select {
		case <-late:
			late = nil
		case <-changed:
		}
	}
}

// fails reports whether the operation must fail.
func (f *faults) fails(op Op, name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, rule := range f.failures {
		if rule.Op != op || !matches(rule.Pattern, name) {
			continue
		}
		if rule.Skip > 0 {
			rule.Skip--
			continue
		}
		if rule.Count > 0 {
			if rule.Count--; rule.Count == 0 {
				f.failures = slices.Delete(f.failures, i, i+1)
			}
		}
		return true
	}
	return false
}
