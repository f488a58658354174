//go:build invariants

package invariants

import (
	"fmt"
	"sync"
)

// Enabled reports whether this build has the checks.
const Enabled = true

// Mutex is a sync.Mutex that verifies the state that it guards before each Unlock.
type Mutex struct {
	sync.Mutex
	check func() error // guarded by the mutex; may be nil
}

// Verify makes each later Unlock call check while it still holds the lock, and panic if check fails.
func (m *Mutex) Verify(check func() error) {
	m.Lock()
	defer m.Mutex.Unlock() // not m.Unlock, which would run the new check already
	m.check = check
}

// Unlock runs the check that Verify has set, if any, and panics with ErrViolated if it fails. It always releases the lock.
func (m *Mutex) Unlock() {
	defer m.Mutex.Unlock()
	if m.check == nil {
		return
	}
	if err := m.check(); err != nil {
		panic(fmt.Errorf("%w: %w", ErrViolated, err))
	}
}
