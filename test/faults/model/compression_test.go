package model

import (
	"errors"
	"strings"

	"shardstream/test/harness/datadir"
)

// padding is a part of each value. With it, the default compression takes batches of four records or more.
var padding = strings.Repeat("_", 250)

// compression changes the compression of streams between the steps. As an operation it would change the steps
// of the seeds that find the mutants.
func compression(w *world) {
	checked := false
	w.guarantee("a new stream compresses, and any stream takes another setting", func() {
		for _, s := range w.live() {
			if checked = checked || s.encrypted; !checked { // a mirror can be encrypted from its start
				w.await(func() error {
					if checked = datadir.HasCompressed(w.Brokers[0].Dir); !checked {
						return errors.New("the disk has no compressed batch")
					}
					return nil
				})
			}
			if random := w.source("compression", w.step(), s.name); random.IntN(6) == 0 {
				setting := []string{"fast", "small", "small", "off", "default"}[random.IntN(5)]
				w.note("then %s gets compression %s", s.name, setting)
				s.compression = setting
				w.await(func() error {
					_, err := w.operate("stream", "compression", s.name, setting)
					return err
				})
			}
		}
	})
}
