package broker

import (
	"sync"
	"sync/atomic"

	"shardstream/broker/identity"
)

// mergedFormatRaiser returns a function that gives the data directory identity.MergedFormat. The record log calls it before
// each merged batch, because a follower can get one before its metadata shows that the upgrade is finished.
func (b *Broker) mergedFormatRaiser() func() error {
	var mu sync.Mutex
	var isRaised atomic.Bool
	return func() error {
		if isRaised.Load() {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if isRaised.Load() {
			return nil
		}
		err := b.identity.RaiseFormat(b.cfg.DataDir, identity.MergedFormat)
		isRaised.Store(err == nil)
		return err
	}
}
