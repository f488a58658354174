package audit

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// keyUsedEvery is the least time between two audit lines about the use of one access key.
const keyUsedEvery = 10 * time.Minute

// KeyUses remembers when each access key and role was last used. It is safe for concurrent use.
type KeyUses struct {
	lastUsed *prometheus.GaugeVec
	exists   func(owner string) bool
	byOwner  sync.Map // of *keyUse
}

type keyUse struct {
	last    prometheus.Gauge
	audited atomic.Int64 // Unix ms
}

// NewKeyUses returns a KeyUses that exports the times as lastUsed. exists reports whether the credentials file still
// has an access key or a role.
func NewKeyUses(lastUsed *prometheus.GaugeVec, exists func(owner string) bool) *KeyUses {
	return &KeyUses{lastUsed: lastUsed, exists: exists}
}

// Note sets the metric of the last use of an access key or a role, and reports whether an audit line is due.
func (k *KeyUses) Note(owner string, nowMs int64) bool {
	known, ok := k.byOwner.Load(owner)
	if !ok {
		// Only a new owner makes the map grow, so this is the moment to clean it.
		k.forgetRemoved()
		known, _ = k.byOwner.LoadOrStore(owner, &keyUse{last: k.lastUsed.WithLabelValues(owner)})
	}
	use := known.(*keyUse)
	use.last.Set(float64(nowMs / 1000))
	audited := use.audited.Load()
	// Compare the absolute difference, because cluster time can go back. Of concurrent callers, only one wins the swap and
	// writes the line.
	return max(nowMs-audited, audited-nowMs) >= keyUsedEvery.Milliseconds() && use.audited.CompareAndSwap(audited, nowMs)
}

func (k *KeyUses) forgetRemoved() {
	for key := range k.byOwner.Range {
		if owner := key.(string); !k.exists(owner) {
			k.lastUsed.DeleteLabelValues(owner)
			k.byOwner.Delete(owner)
		}
	}
}
