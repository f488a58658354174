package recordlog

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/stream"
)

// journalShipment ships 4,000 batches to a volume whose syncs suddenly take a time, and returns the blocks of the journal's last file.
func (s *shipped) journalShipment(syncTime time.Duration, isCatchUp bool) (file string, positions []int64, blocks []block.Block) {
	s.fs().OnSync(func() { time.Sleep(syncTime) })
	defer s.fs().OnSync(nil)
	for range 8 {
		appended := func() {}
		if isCatchUp {
			appended = s.log.AdmitCatchUp(s.t.Context(), 0)
		}
		s.ship(500, logLine)
		appended()
	}
	file = journalPath(s.log.journal.active())
	bytes := content(s.t, s.fs(), file)
	for pos := range bytes {
		if b, err := block.Check(bytes[pos:]); err == nil {
			positions, blocks = append(positions, int64(pos)), append(blocks, b)
		}
	}
	return file, positions, blocks
}

func TestJournalHasBlocksOnlyForACatchUpOnASlowVolume(t *testing.T) {
	const slow = 20 * time.Millisecond
	for name, c := range map[string]struct {
		syncTime          time.Duration
		isCatchUp, isBusy bool
	}{
		"":             {slow, true, false},
		"a fast disk":  {time.Microsecond, true, false},
		"live batches": {slow, false, false},
		"a busy CPU":   {slow, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newShipped(t, c.isBusy)
			if _, _, blocks := s.journalShipment(c.syncTime, c.isCatchUp); (len(blocks) > 0) != (name == "") {
				t.Errorf("%q: the journal has %d blocks", name, len(blocks))
			}
			s.reopen(s.fs().CrashClone(1, false))
			s.wantIntact()
		})
	}
}

func TestCorruptionOfTheJournalLosesOneBlock_I13(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShipped(t, false)
		file, positions, blocks := s.journalShipment(20*time.Millisecond, true)
		s.ship(1, logLine) // proves that the blocks were durable
		left, want := s.fs().CrashClone(1, false), stream.OffsetRange{Start: blocks[0].Base(), End: blocks[0].End()}
		must(t, left.Flip(file, 8*(positions[0]+block.HeaderSize)))
		s.reopen(left)
		found := s.log.Corruption()
		if len(found) != 1 || found[0].Range != want {
			t.Fatalf("the log reports %v, want %v", found, want)
		}
		must(t, s.log.AcceptLoss(found))
		wantBatches(t, s.Replica, slices.Concat(s.batches[:want.Start], s.batches[want.End:]))
	})
}
