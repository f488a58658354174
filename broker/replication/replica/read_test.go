package replica

import (
	"testing"
	"time"

	"shardstream/stream"
)

// meteredLog counts the batches that Read returns.
type meteredLog struct {
	fullLog
	read *int
}

func (l meteredLog) Read(from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
	batches := l.batches[from:min(limit, from+stream.Offset(max(1, maxBytes/len(l.batches[0]))))]
	*l.read += len(batches)
	return batches, nil
}

func TestReadTakesFewMoreRecordsThanItReturns(t *testing.T) {
	log := meteredLog{read: new(int)}
	for i := range 3000 {
		b := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: make([]byte, 1024)})
		stream.FinishBatch(b, 1)
		b.Stamp(1, stream.Offset(i), 0)
		log.batches = append(log.batches, b)
	}
	r := leaderOf(log, &stillEnv{})
	for _, limit := range []int{1, 100, 1000, 2500} {
		*log.read = 0
		res, err := r.Read(0, 0, limit, 10<<20)
		if err != nil || len(res.Batches) != limit || *log.read > limit+limit/10 {
			t.Errorf("limit %d: returned %d records and read %d; error: %v", limit, len(res.Batches), *log.read, err)
		}
	}
}

func TestSlowReadReturnsWhatItHas(t *testing.T) {
	s := newStage(t)
	s.runAll("elect a; sync a b c a b c; put a; put a; put a; sync a b c")
	leader := s.nodes["a"]
	readOne := func(from, limit stream.Offset, _ int) ([]stream.Batch, error) {
		s.elapsed += 2 * time.Second
		return leader.log.Read(from, limit, 1)
	}
	for timeout, want := range map[time.Duration]int{0: 3, time.Second: 1, 3 * time.Second: 2} {
		res, err := leader.replica.ReadWith(Source{Read: readOne, Timeout: timeout}, 0, 0, 100, 1<<20)
		if err != nil || len(res.Batches) != want || res.Start != 0 {
			t.Errorf("timeout %s: %d batches from %d, want %d; error: %v", timeout, len(res.Batches), res.Start, want, err)
		}
	}
}
