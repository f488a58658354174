package invariants

import (
	"errors"
	"testing"
)

func TestUnlockVerifiesOnlyWithTheTag(t *testing.T) {
	var m Mutex
	broken := errors.New("broken")
	m.Verify(func() error { return broken })
	defer func() {
		err, _ := recover().(error)
		if errors.Is(err, broken) != Enabled {
			t.Errorf("Unlock panics with %v, and Enabled is %v", err, Enabled)
		}
		if !m.TryLock() {
			t.Error("the mutex is still locked")
		}
	}()
	m.Lock()
	defer m.Unlock()
}
