package tail

import (
	"testing"
	"time"
)

func TestRunningPollsCountTowardsTheByteCap(t *testing.T) {
	caps, now, running := new(Caps), time.Now(), 0
	for caps.admit("key", now) == nil {
		running++
	}
	if running > 5 {
		t.Errorf("%d polls of one key can run at once", running)
	}
}
