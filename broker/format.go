package broker

import (
	"fmt"
	"sync"
	"sync/atomic"

	"shardstream/broker/identity"
)

// formatRaiser returns a function that gives the data directory identity.NewestFormat. The record log calls it before
// each compressed batch, because a follower can get one before its metadata shows the last broker's update.
func (b *Broker) formatRaiser() func() error {
	var mu sync.Mutex
	var raised atomic.Bool
	return func() error {
		if raised.Load() {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if id := b.identity; !raised.Load() && id.FormatVersion < identity.NewestFormat { // a copy, because other goroutines read it
			id.FormatVersion = identity.NewestFormat
			if err := id.Save(b.cfg.DataDir); err != nil {
				return fmt.Errorf("can't save the data directory's new format: %w", err)
			}
		}
		raised.Store(true)
		return nil
	}
}
