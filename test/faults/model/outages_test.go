package model

import (
	"errors"
	"os"
)

const (
	trimInOutage   = "fault: trim during an archive outage"
	exceedInOutage = "fault: exceed a size limit during an archive outage"
)

// outages makes the archive unreachable while a trim or a size limit deletes records.
func outages(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	archived := func(s *stream) bool { return w.archive() != "" && w.intact() && s.stage != broken }

	w.offerOn(trimInOutage, 1, archived, func(s *stream) {
		w.awaitArchived(s)
		before := w.drawCutoff(s)
		w.duringOutage(func() {
			w.failUpload(s)
			// The arrival times of copied records may be only in the archive. A trim that fails must change nothing.
			if err := w.trim(s, before); s.origin == nil {
				w.expectAccepted(err)
			} else {
				w.note("error %v", err)
			}
		})
	})
	w.offerOn(exceedInOutage, 2, func(s *stream) bool { return archived(s) && s.canExceed() }, func(s *stream) {
		hotKey := fillerKey
		if s.encrypted { // the archive can't compress ciphertext
			hotKey = ballastKey
		}
		w.duringOutage(func() {
			w.putSkewed(s, hotKey)
			w.failUpload(s)
		})
		w.awaitCopy(s)
		w.awaitLimit(s)
	})
}

// duringOutage calls f while a file has the place of the archive's directory, so that all reads, listings and uploads fail.
func (w *world) duringOutage(f func()) {
	dir, away := w.archive(), w.Path("unreachable")
	w.whileFrozen(w.Brokers, func() {
		w.must(os.Rename(dir, away))
		w.await(func() error { // a broker's last system call can still create the directory again
			return errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o644))
		})
	})
	f()
	w.killAll() // running brokers report a failure for another minute
	w.must(os.Remove(dir))
	w.must(os.Rename(away, dir))
	w.start()
}

// failUpload closes shards with new records, which makes their upload due, and waits until a broker reports a failure.
func (w *world) failUpload(s *stream) {
	w.produce(s, w.randomKeys(16))
	w.scale(w.writable(s))
	w.await(func() error {
		for _, n := range w.Brokers {
			if failing, _ := n.Metric(w.t.Context(), "shardstream_archive_failing"); failing > 0 {
				return nil
			}
		}
		return errors.New("no broker reports that the archive fails")
	})
}
