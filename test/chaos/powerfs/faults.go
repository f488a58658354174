package powerfs

import (
	"fmt"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"
)

type Op string

// OpSync is fsync or fdatasync of a file. OpSyncDir is fsync of a directory.
const (
	OpLookup   Op = "lookup"
	OpAttr     Op = "attr"
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpTruncate Op = "truncate"
	OpSync     Op = "sync"
	OpSyncDir  Op = "syncdir"
	OpCreate   Op = "create" // of files and directories
	OpRemove   Op = "remove"
	OpRename   Op = "rename"
	OpList     Op = "list"
)

var ops = []Op{
	OpLookup, OpAttr, OpOpen, OpRead, OpWrite, OpTruncate, OpSync, OpSyncDir,
	OpCreate, OpRemove, OpRename, OpList,
}

// Scope selects the operations that are slow or hang.
type Scope string

// Syncs covers the syncs of both files and directories.
const (
	Syncs Scope = "syncs"
	All   Scope = "all"
)

func (s Scope) has(op Op) bool { return s == All || s == Syncs && (op == OpSync || op == OpSyncDir) }

// Failure selects the operations that Mount.Fail makes fail.
type Failure struct {
	Op Op
	// Errno is the error of these operations; 0: EIO.
	Errno syscall.Errno
	// Pattern selects paths by their last parts, such as "J-*.log" or "journal/*". ""
	// matches every path.
	Pattern string
	// Skip is the number of matching operations that succeed before the first failure.
	Skip int
	// Count is the number of operations that fail; 0: all. If a read-ahead fails, the
	// kernel reads again, so a program often does not notice a single failed read.
	Count int
}

func (f Failure) validate() error {
	if !slices.Contains(ops, f.Op) {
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
	hang     Scope         // "": no operation
	slow     Scope
	delay    time.Duration
	failures []*Failure
	failed   int64 // number of operations that have failed
	waiting  int64 // number of operations that wait now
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

// idle reports whether there are no faults.
func (f *faults) idle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang == "" && f.slow == "" && len(f.failures) == 0
}

func (f *faults) hangs(op Op) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang.has(op)
}

// wait delays an operation if the disk is slow or hangs. It returns early if gone reports a
// power loss. As on a real disk, a signal does not end the wait.
func (f *faults) wait(op Op, gone func() bool) {
	f.mu.Lock()
	slow, delay, hung := f.slow.has(op), f.delay, f.hang.has(op)
	if slow || hung {
		f.waiting++
		defer func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.waiting--
		}()
	}
	f.mu.Unlock()
	var late <-chan time.Time
	if slow {
		late = time.After(delay)
	}
	for {
		f.mu.Lock()
		hung, changed := f.hang.has(op), f.changed // read both under the lock, to miss no change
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

// fail returns the error to inject into the operation, or 0.
func (f *faults) fail(op Op, name string) syscall.Errno {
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
		f.failed++
		return rule.Errno
	}
	return 0
}

func (f *faults) count() (failed, waiting int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed, f.waiting
}

// glob reports whether name matches pattern, which must be valid.
func glob(pattern, name string) bool {
	ok, _ := path.Match(pattern, name)
	return ok
}
