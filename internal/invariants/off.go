//go:build !invariants

package invariants

import "sync"

// Enabled reports whether this build has the checks.
const Enabled = false

// Mutex is an ordinary sync.Mutex in this build.
type Mutex struct{ sync.Mutex }

// Verify does nothing in this build.
func (*Mutex) Verify(func() error) {}
