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
	defer m.Mutex.Unlock()
	m.check = check
}

// Unlock verifies the state, and releases the lock.
func (m *Mutex) Unlock() {
	defer m.Mutex.Unlock()
	if m.check == nil {
		return
	}
	if err := m.check(); err != nil {
		panic(fmt.Errorf("%w: %w", ErrViolated, err))
	}
}
