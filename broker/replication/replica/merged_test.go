package replica

import (
	"slices"
	"testing"

	"shardstream/stream"
)

// mergedOf returns a batch at offset 10 with first attempts. Request n has n records, and the invocation id 100+n.
func mergedOf(requests ...byte) stream.Batch {
	var batches []stream.Batch
	for _, n := range requests {
		batches = append(batches, batchOf(n, 100+n, 1, 0, 0, int(n)))
	}
	b := stream.Merge(nil, batches)
	b.Stamp(1, 10, 5000)
	return b
}

// oneBatchLog has a single batch. Like a record log, it returns only batches that end within the limit.
type oneBatchLog struct {
	emptyLog
	batch stream.Batch
}

func (l oneBatchLog) End() stream.Offset { return l.batch.End() }

func (l oneBatchLog) Read(_, limit stream.Offset, _ int) ([]stream.Batch, error) {
	if limit < l.batch.End() {
		return nil, nil
	}
	return []stream.Batch{l.batch}, nil
}

func TestRetryFindsItsSectionOfAMergedBatch_I22(t *testing.T) {
	for _, merged := range []stream.Batch{mergedOf(2, 3, 1), encrypted(mergedOf(2, 3, 1))} {
		r := leaderOf(oneBatchLog{batch: merged}, &stillEnv{})
		r.dedup.add(merged, 0)
		for n, base := range map[byte]stream.Offset{2: 10, 3: 12, 1: 15} {
			ofGateway, ofSDK := batchOf(n, 100+n, 1, 0, 0, int(n)), batchOf(50, 100+n, 2, 0, 0, int(n))
			for _, retry := range []stream.Batch{ofGateway, ofSDK} {
				if first, records := r.dedup.find(retry, false); first.base != base || records != int(n) {
					t.Errorf("attempt %d of request %d has %d records at %d", retry.Attempt(), n, records, first.base)
				}
			}
			found, err := r.FindRepeat(ofSDK.RequestID(), ofSDK.InvocationID(), 2)
			if err != nil || found.Base != base || found.Arrival != 5000 || !slices.Equal(found.Ordinals, slices.Collect(ofSDK.Ordinals())) {
				t.Errorf("request %d: %+v, %v", n, found, err)
			}
		}
	}
}

func TestMergedBatchWithAPossibleRepeatIsRefused_I22(t *testing.T) {
	retry := batchOf(50, 103, 2, 0, 0, 3)
	for name, c := range map[string]struct {
		prepare func(*Replica)
		want    bool
	}{
		"another call with the invocation id": {func(r *Replica) { r.dedup.add(batchOf(50, 103, 1, 0, 0, 3), 0) }, false},
		"the same request":                    {func(r *Replica) { r.dedup.add(batchOf(3, 103, 1, 0, 0, 3), 0) }, true},
		"a stored retry":                      {func(r *Replica) { r.dedup.add(retry, 0) }, true},
		"a throttled retry":                   {func(r *Replica) { r.dedup.addRefusal(retry, 0, 0) }, true},
		"a takeover":                          {func(r *Replica) { _ = r.TakeOver(retry.InvocationID(), retry.RequestID(), 2, true) }, true},
	} {
		r := leaderOf(emptyLog{}, &stillEnv{})
		c.prepare(r)
		if got := r.dedup.mayRepeat(mergedOf(2, 3)); got != c.want {
			t.Errorf("after %s: %v", name, got)
		}
	}
}
