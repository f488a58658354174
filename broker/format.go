package broker

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// The formats of a data directory. A program refuses a newer format before it opens the record log.
const (
	// plainFormat lets a broker go back to a release without compression.
	plainFormat = 1
	// formatVersion may have compressed batches. Earlier releases would take those for damage, and cut
	// them off, before the metadata tells them that they are too old.
	formatVersion = 2
)

// formatRaiser returns a function that gives the data directory formatVersion. The record log calls it before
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
		if id := b.identity; !raised.Load() && id.FormatVersion < formatVersion { // a copy, because other goroutines read it
			id.FormatVersion = formatVersion
			if err := id.save(b.cfg.DataDir); err != nil {
				return fmt.Errorf("can't save the data directory's new format: %w", err)
			}
		}
		raised.Store(true)
		return nil
	}
}
