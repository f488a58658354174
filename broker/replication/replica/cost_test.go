package replica

import (
	"errors"
	"sort"
	"testing"

	"shardstream/stream"
)

// countingLog has batches of one record. The batch at offset o arrived at time o.
type countingLog struct {
	emptyLog
	end     stream.Offset
	corrupt stream.OffsetRange

	searches, batchesRead int
}

func (l *countingLog) End() stream.Offset { return l.end }
func (l *countingLog) LastArrival() int64 { return int64(l.end - 1) }

func (l *countingLog) FindTime(ms int64) (stream.Offset, error) {
	l.searches++
	return stream.Offset(sort.Search(int(l.end), func(o int) bool { return int64(o) >= ms })), nil
}

func (l *countingLog) Read(from, _ stream.Offset, _ int) ([]stream.Batch, error) {
	if l.corrupt.Start <= from && from < l.corrupt.End {
		return nil, errors.New("damaged")
	}
	l.batchesRead++
	return []stream.Batch{batchOf(byte(from), 0, 0, from, int64(from), 1)}, nil
}

// forged returns a replica whose state a test sets by hand, and which therefore checks no invariants.
func forged(id stream.ReplicaID, log Log, env Env, memory *DedupBudget) *Replica {
	r := New(stream.ReplicaKey{Replica: id}, "n", 1, log, env, memory)
	r.mu.Verify(nil)
	return r
}

func leaderOf(log Log, env Env) *Replica {
	r := forged(1, log, env, &DedupBudget{})
	r.role, r.lead, r.hw = leading, &leadership{}, log.End()
	return r
}

func TestOnlyReadersOfExpiredRecordsSearchTheCutoff_I17(t *testing.T) {
	const end, cutoff = 100, 40
	for _, c := range []struct {
		from, first stream.Offset // first is end if there are no batches
		searches    int
	}{{0, cutoff, 1}, {5, cutoff, 1}, {15, cutoff, 1}, {cutoff - 1, cutoff, 1}, {cutoff, cutoff, 0}, {end - 1, end - 1, 0}, {end, end, 0}} {
		log := &countingLog{end: end, corrupt: stream.OffsetRange{Start: 10, End: 20}}
		res, err := leaderOf(log, &stillEnv{}).Read(c.from, cutoff, 3, 1<<20)
		first := stream.Offset(end)
		if len(res.Batches) > 0 {
			first = res.Batches[0].Base()
		}
		if err != nil || first != c.first || max(res.Start, c.from) != c.first || log.searches != c.searches {
			t.Errorf("%+v: the first batch is at %d and the start at %d, after %d searches; error: %v", c, first, res.Start, log.searches, err)
		}
	}
}

func TestFindTimeAfterTheCutoffSearchesOnce(t *testing.T) {
	log := &countingLog{end: 100}
	r := leaderOf(log, &stillEnv{})
	if o, err := r.FindTime(60, 40); o != 60 || err != nil || log.searches != 1 {
		t.Errorf("found offset %d after %d searches; error: %v", o, log.searches, err)
	}
	if o, err := r.FindTime(20, 40); o != 40 || err != nil {
		t.Errorf("found offset %d before the cutoff; error: %v", o, err)
	}
}

// laterEnv is a node on which clients may repeat the batches from a certain arrival time on.
type laterEnv struct {
	stillEnv
	recent int64
}

func (e *laterEnv) Recent() int64 { return e.recent }

func TestRestoreReadsOnlyRecentBatches_I22(t *testing.T) {
	for _, c := range []struct {
		end           stream.Offset
		recent        int64
		read, lookups int
	}{{30, 0, 30, 1}, {1000, 990, 10, 1}, {100_000, 99_990, 10, 1}, {1000, 1000, 0, 0}} {
		log := &countingLog{end: c.end}
		r := leaderOf(log, &laterEnv{recent: c.recent})
		if err := r.Restore(); err != nil || log.batchesRead != c.read || log.searches > c.lookups || r.dedup.from != 0 {
			t.Errorf("%+v: read %d batches after %d searches; error: %v", c, log.batchesRead, log.searches, err)
		}
		if n := r.dedup.list.len(); c.read > 0 && r.dedup.list.at(n-1).end != c.end {
			t.Errorf("%+v: the newest batch is not remembered", c)
		}
	}
}

// slowReadEnv is a node on which each read of a batch takes as long as ten batches took to arrive.
type slowReadEnv struct {
	stillEnv
	log *countingLog
}

func (e *slowReadEnv) Recent() int64 { return 10 * int64(e.log.batchesRead) }

func TestRestoreOnASaturatedDiskEndsWithTheWindow_I22(t *testing.T) {
	log := &countingLog{end: 100}
	r := leaderOf(log, &slowReadEnv{log: log})
	if err := r.Restore(); err != nil || log.batchesRead != 10 || r.dedup.from != 0 {
		t.Errorf("read %d batches, want 10; error: %v", log.batchesRead, err)
	}
}
