package iceberg

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
)

type fault = func(apply func() int) int

func refuse(status int) fault { return func(func() int) int { return status } }

func applyThen(status int) fault { return func(apply func() int) int { apply(); return status } }

func TestCommitRaces(t *testing.T) {
	l := newLake(t)
	for round := 1; round <= 5; round++ {
		var loaded, committers sync.WaitGroup
		loaded.Add(3)
		for range 3 {
			committers.Go(func() {
				result, err := l.Deliver(t.Context(), pausing(counters(round), func() { loaded.Done(); loaded.Wait() }))
				if err != nil || result.Totals.GetRecords() != perRound {
					t.Errorf("round %d: %v, %v", round, result, err)
				}
			})
		}
		committers.Wait()
	}
	l.wantRounds(1, 2, 3, 4, 5)
	l.wantOrphans(0)
}

func TestCommitFaults(t *testing.T) {
	var late func() int
	var l *smallLake
	for name, faults := range map[string][]fault{
		"500 before the commit":        {refuse(500), refuse(503)},
		"500 after the commit":         {applyThen(500)},
		"a proxy repeats the request":  {applyThen(409)},
		"the last try succeeds unseen": {refuse(500), refuse(500), applyThen(500)},
		"another engine is faster":     slices.Repeat([]fault{func(apply func() int) int { l.commitAsOtherEngine(); return apply() }}, 5),
		"another engine follows":       {func(apply func() int) int { apply(); l.commitAsOtherEngine(); return 500 }},
		"the first try arrives late": {
			func(apply func() int) int { l.edit(func() { late = apply }); return 504 },
			func(apply func() int) int { late(); return apply() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			l = newLake(t)
			deliver(t, l.sink, counters(1))
			l.inject(faults...)
			deliver(t, l.sink, counters(2))
			l.wantRounds(1, 2)
			l.wantOrphans(0)
		})
	}
}

func TestCommitAfterLostCreation(t *testing.T) {
	l := newLake(t)
	l.inject(applyThen(500))
	deliver(t, l.sink, counters(1))
	l.wantRounds(1)
}

func TestCommitArrivesAfterItsAttempt(t *testing.T) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	late := make(chan func() int, 1)
	l.inject(func(apply func() int) int { late <- apply; return 504 }, refuse(403), refuse(403))
	_, err := l.Deliver(t.Context(), counters(2))
	wantRetryable(t, err, "can't commit to table lake.t: the catalog responded with 403")
	(<-late)()
	deliver(t, l.sink, counters(2))
	l.wantOrphans(4) // the lists and manifests of the refused tries
	l.wantRounds(1, 2)
}

func TestCommitThatIsRefusedLeavesNoFiles(t *testing.T) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	for _, status := range []int{400, 401, 403, 419, 422, 429} {
		l.inject(refuse(status), refuse(status), refuse(status))
		_, err := l.Deliver(t.Context(), counters(2))
		wantRetryable(t, err, fmt.Sprint(status))
		l.wantOrphans(0)
	}
}

// A proxy repeats a commit that has succeeded, and passes on the refusal of the repeat. Before the
// attempt looks, the channel goes on. Like Nessie, the catalog shows only the newest snapshot.
func TestCommitKeepsItsFilesAfterARefusedRepeat(t *testing.T) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	l.inject(func(apply func() int) int {
		apply()
		if _, err := l.Deliver(t.Context(), counters(3)); err != nil {
			t.Error(err)
		}
		l.edit(func() { l.table.Snapshots = l.table.Snapshots[2:] })
		return 429
	})
	_, err := l.Deliver(t.Context(), counters(2))
	wantRetryable(t, err, "a round that this cluster does not know")
	l.wantRounds(1, 2, 3)
}

// The property, not a snapshot, says what the table has (D6).
func TestCommitIsKnownAfterItsSnapshotHasExpired(t *testing.T) {
	l := newLake(t)
	first := deliver(t, l.sink, counters(1))
	l.commitAsOtherEngine()
	l.edit(func() { l.table.Snapshots = l.table.Snapshots[1:] })
	again := counters(1)
	again.Read = nil
	if totals := deliver(t, l.sink, again); !proto.Equal(totals, first) {
		t.Errorf("the repeat has the totals %v, want %v", totals, first)
	}
	deliver(t, l.sink, counters(2))
	l.wantRounds(1, 2)
}

func TestCommitOfZombie(t *testing.T) {
	for name, want := range map[string][]int{"late": {1, 2, 3, 4, 5, 6, 7, 8}, "rolled back": {1, 8}} {
		t.Run(name, func(t *testing.T) {
			l := newLake(t)
			deliver(t, l.sink, counters(1))
			_, err := l.Deliver(t.Context(), pausing(counters(2), func() {
				for round := 2; round <= 7; round++ {
					deliver(t, l.sink, counters(round))
				}
				l.edit(func() { l.table.Snapshots[1].Summary = nil }) // as if the snapshot of round 2 had expired
				if name == "rolled back" {
					l.edit(func() { l.table.Refs[catalog.Main] = catalog.Ref{SnapshotID: l.table.Snapshots[0].ID} })
				}
			}))
			wantRetryable(t, err, "a round that this cluster does not know")
			deliver(t, l.sink, counters(7))
			deliver(t, l.sink, counters(8))
			l.wantRounds(want...)
		})
	}
}

func TestCommitAfterRestore(t *testing.T) {
	l := newLake(t)
	deliver(t, l.sink, counters(1))
	deliver(t, l.sink, counters(2))
	other := counters(3)
	other.Cluster, other.Number = "cluster-2", 2
	deliver(t, l.sink, other)
	deliver(t, l.sink, other)
	l.wantRounds(1, 2, 3)
}
