package recordlog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReplicasAreFlushedInParallelOnlyIfNeeded(t *testing.T) {
	const replicas, budget = 4 + 2*parallelSyncs, 800
	for name, c := range map[string]struct {
		latency         time.Duration
		memory, journal int64
		rounds          int
	}{
		"within the budgets": {latency: time.Millisecond, memory: 450, journal: 500, rounds: replicas},
		"the memory fills":   {latency: time.Millisecond, memory: 550, journal: 500, rounds: 3},
		"the journal fills":  {latency: time.Millisecond, memory: 450, journal: 600, rounds: 3},
		"the disk is slow":   {latency: maxSerialFlush / 4, rounds: 4 + 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &Log{cfg: Config{TailCache: budget, JournalBudget: budget}, journal: &journal{files: []journalFile{{size: c.journal}}}}
				l.unspilled.Store(c.memory)
				began := time.Now()
				must(t, l.flushEach(make([]*Replica, replicas), func(*Replica) error {
					time.Sleep(c.latency)
					return nil
				}))
				if rounds := int(time.Since(began) / c.latency); rounds != c.rounds {
					t.Errorf("%d replicas took %d rounds, want %d", replicas, rounds, c.rounds)
				}
			})
		})
	}
}
