package compat

import (
	"syscall"
	"testing"
)

// hold starts the program under test with a held update. The variable stays, and a release ignores it.
func (s *installation) hold(t *testing.T) {
	t.Helper()
	s.setenv("SHARDSTREAM_HOLD_UPGRADE=true")
	s.start(t, today)
}

// fillDuringHold lets a release begin the work, and the program under test use all features of that release.
func fillDuringHold(t *testing.T, s *installation) *work {
	t.Helper()
	s.start(t, s.program())
	w := begin(t, s)
	s.stop(t, syscall.SIGTERM)
	s.hold(t)
	w.fill(t, s)
	s.awaitArchived(t)
	return w
}

// goBack kills a held update in mid-work. The release continues that work, and the update then takes
// over again and is finished.
func goBack(t *testing.T, s *installation) {
	release := s.program()
	w := fillDuringHold(t, s)
	if len(s.Brokers) > 1 {
		s.provokeSnapshots(t)
	}
	s.stop(t, syscall.SIGTERM) // so that the release finds segments and a journal
	s.hold(t)
	w.put(t, s, "orders")
	before := w.view(t, s)
	s.stop(t, syscall.SIGKILL)

	s.start(t, release)
	w.view(t, s) // checks records and rights; its members are fewer than those of before
	s.stop(t, syscall.SIGTERM)
	s.hold(t)
	w.shows(t, s, before, false)
	s.stop(t, syscall.SIGTERM)

	s.start(t, release)
	w.goOn(t, s)
	before = w.view(t, s)
	s.stop(t, syscall.SIGKILL)
	s.hold(t)
	s.run(t, "cluster", "upgrade", "finish", "--yes")
	w.shows(t, s, before, false)
	s.awaitHealthy(t)
}

// restoreHeldBackup makes a backup during a hold. The release must run on its own restore of that backup, and
// on that of the program under test.
func restoreHeldBackup(t *testing.T, s *installation) {
	release := s.program()
	w := fillDuringHold(t, s)
	name := text(s.json(t, "backup", s.Path("backups")), "name")
	s.stop(t, syscall.SIGKILL)
	w.handles = nil // a restored cluster accepts no receipt handle of its predecessor
	for _, p := range []program{release, today} {
		r := s.restore(t, p, name, true)
		if p == today {
			r.hold(t)
			r.run(t, "cluster", "resume-deliveries", "--yes") // the release must replay this command
			r.stop(t, syscall.SIGTERM)
		}
		r.start(t, release)
		w.view(t, r)
		w.clone().goOn(t, r)
		r.stop(t, syscall.SIGTERM)
	}
}
