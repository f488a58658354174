package broker

import (
	"context"
	"fmt"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
)

// The formats of a data directory. A program refuses a newer format before it opens the record log.
const (
	// plainFormat lets a broker go back to a release without compression.
	plainFormat = 1
	// formatVersion may have compressed batches. Earlier releases would take those for damage, and cut
	// them off, before the metadata tells them that they are too old.
	formatVersion = 2
)

// formatRetry is the pause after a failure to save the format.
const formatRetry = 5 * time.Second

// raiseFormat gives the data directory formatVersion as soon as gateways may compress: at once, or in the
// background when the last broker is updated.
func (b *Broker) raiseFormat(running context.Context) error {
	id := b.identity // a copy, because other goroutines read the identity
	raise := func(state *metadata.State) error {
		if id.FormatVersion == formatVersion || len(state.Brokers()) == 0 || !state.AllHave(metadata.FeatureCompression) {
			return nil
		}
		raised := id
		raised.FormatVersion = formatVersion
		if err := raised.save(b.cfg.DataDir); err != nil {
			return fmt.Errorf("can't save the data directory's new format: %w", err)
		}
		id = raised
		return nil
	}
	if err := raise(b.meta.State()); err != nil {
		return err
	}
	b.running.Go(func() {
		for id.FormatVersion < formatVersion && running.Err() == nil {
			state, changed := b.meta.Watch()
			if err := raise(state); err != nil {
				b.logger.Warn("an earlier release would not refuse this data directory yet", "error", err)
				_ = wait.For(running, formatRetry)
				continue
			}
			select {
			case <-changed:
			case <-running.Done():
			}
		}
	})
	return nil
}
