package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/verdict"
)

// record is the model of a record. Its value is unique. Its place is empty after a put that has failed,
// until a read shows whether the stream has the record.
type record struct {
	history.Read
	step    int       // of its put
	stored  int       // the step since which the cluster has it; in a mirror, that of the copy
	returns int       // world.returns at its put
	sent    time.Time // when its put began
}

func (s *stream) filter(keep func(record) bool) []record {
	return slices.DeleteFunc(slices.Clone(s.records), func(r record) bool { return !keep(r) })
}

// except returns the values of the stream's records that are not in a set.
func (s *stream) except(done set) []string {
	return values(s.filter(func(r record) bool { return !done[r.Value] }))
}

// find returns the record with a value, or the zero record.
func (s *stream) find(value string) record {
	if i := slices.IndexFunc(s.records, func(r record) bool { return r.Value == value }); i >= 0 {
		return s.records[i]
	}
	return record{}
}

func values(records []record) (all []string) {
	for _, r := range records {
		all = append(all, r.Value)
	}
	return all
}

// readable reports whether all records of a stream must be readable. Otherwise a mistake is in
// effect, and a reader may get an error.
func (w *world) readable(s *stream) bool { return w.lost[s.name] == nil && w.straggler == nil }

// records puts records, and reads them all after each step.
func records(w *world) {
	w.offerOn("put records", 10, anyStream, func(s *stream) { w.put(s, 1+w.rand.IntN(20)) })
	w.offerOn("subscribe to a shard", 1, func(s *stream) bool { return w.readable(s) && len(s.records) > 0 }, func(s *stream) {
		first := pick(w, s.records)
		shard := first.ShardID
		if w.chance(3) {
			first.SequenceNumber = ""
		}
		want := values(s.filter(func(r record) bool {
			return r.ShardID == shard && history.Compare(r.SequenceNumber, first.SequenceNumber) >= 0
		}))
		var got []string
		w.await(func() (err error) {
			got, err = w.subscribe(w.api, s, first.Place, len(want))
			return err
		})
		if !slices.Equal(got, want) {
			w.failf("a subscriber of %s gets %v, want %v", first.Place, got, want)
		}
		w.meet("fan-out", s, got...)
	})
	w.guarantee("a reader gets each acknowledged record once and in order, or an error", func() {
		for _, s := range w.live() {
			w.verify(s)
			s.closed = len(w.inClosedShards(s)) > 0
		}
	})
}

// put puts n records with random keys.
func (w *world) put(s *stream, n int) { w.putKeys(s, w.randomKeys(n)) }

func (w *world) randomKeys(n int) (keys []string) {
	for range n {
		keys = append(keys, fmt.Sprint("key-", w.rand.IntN(16)))
	}
	return keys
}

// putKeys is like produce, and also waits until a mirror has copied the records.
func (w *world) putKeys(s *stream, keys []string) {
	w.produce(s, keys)
	w.awaitCopy(s)
}

// produce puts a record for each key. If a record fails, it puts another with the same key. Once that
// one is acknowledged, the shard has either stored or dropped the first.
func (w *world) produce(s *stream, keys []string) {
	w.await(func() (err error) {
		keys, err = w.tryPut(s, keys)
		return err
	})
}

// tryPut makes one attempt to put a new record for each key, and returns the keys that have failed. The
// records for a mirror go to its source.
func (w *world) tryPut(to *stream, keys []string) (failed []string, err error) {
	at, s := w.writable(to)
	in, batch := &kinesis.PutRecordsInput{StreamName: &s.name}, make([]record, len(keys))
	for i, key := range keys {
		value := fmt.Sprintf("%s/step-%d/%d", s.name, w.step(), len(s.trimmed)+len(s.records)+i) + padding + w.ballast(key)
		if at == w.upstream {
			value += sourceMark
		}
		if to.encrypted && !(to.isMirror() && to.origin.mayBePlain) {
			value += secretMark
		}
		batch[i] = record{history.Read{Key: key, Value: value}, w.step(), w.step(), w.returns, time.Now()}
		in.Records = append(in.Records, types.PutRecordsRequestEntry{PartitionKey: &key, Data: []byte(value)})
	}
	called := time.Now()
	out, err := at.client(admin).PutRecords(w.t.Context(), in)
	for i, key := range keys {
		if out != nil && out.Records[i].ErrorCode == nil {
			batch[i].Place = history.Place{ShardID: *out.Records[i].ShardId, SequenceNumber: *out.Records[i].SequenceNumber}
			continue
		}
		if failed = append(failed, key); out != nil {
			err = errors.New(*out.Records[i].ErrorMessage)
		}
	}
	if at == w.modelSite {
		w.watcher.Observe("puts to "+s.name, s.name+"/", called, err == nil)
	}
	s.records = slices.Concat(s.records, batch)
	return failed, err
}

// read returns all records of a stream. If the stream need not be readable, read makes one short
// attempt, and reports whether it has succeeded.
func (w *world) read(s *stream) (_ []history.Read, ok bool) {
	if !w.readable(s) {
		return w.readWithin(s, 300*time.Millisecond)
	}
	var arrivals []history.Arrival
	w.await(func() (err error) {
		called := time.Now()
		arrivals, err = history.ReadArrivals(w.t.Context(), w.client(admin), s.name)
		w.watcher.Observe("reads of "+s.name, s.name+"/", called, err == nil)
		return err
	})
	return w.noteArrivals(arrivals), true
}

func (w *world) readWithin(s *stream, d time.Duration) (_ []history.Read, ok bool) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	reads, err := history.ReadAll(ctx, w.client(admin), s.name)
	return reads, err == nil
}

// verify compares a stream with its model, and learns the outcome of the puts that have failed.
func (w *world) verify(s *stream) {
	w.awaitCopy(s)
	reads, ok := w.read(s)
	if !ok {
		return
	}
	w.auditTrimmed(s, reads)
	h, places := history.New(), map[string]history.Place{}
	for _, r := range s.records {
		if h.Attempt(r.Key, r.Value); r.ShardID != "" {
			h.Acknowledged(r.Value, r.Place)
		}
	}
	if wrong := h.Check(reads); len(wrong) > 0 {
		ctx, cancel := context.WithTimeout(w.t.Context(), verdict.MaxSilence)
		defer cancel()
		w.failf("%d of %d records are wrong, such as: %s; error of the verdict: %v", len(wrong), len(s.records), wrong[0], w.watcher.AwaitReport(ctx, s.name+"/"))
	}
	for _, r := range reads {
		places[r.Value] = r.Place
	}
	s.records = s.filter(func(r record) bool { return places[r.Value].ShardID != "" })
	for i, r := range s.records {
		s.records[i].Place = places[r.Value]
	}
}

// dropLost removes from the model the records that a shard no longer has, and returns their number.
func (w *world) dropLost(s *stream, shard string) int {
	reads, _ := w.read(s)
	before := len(s.records)
	s.records = s.filter(func(r record) bool { return r.ShardID != shard || slices.Contains(reads, r.Read) })
	return before - len(s.records)
}

// subscribe returns n values of a shard, or a few more, through the stream's fan-out consumer. Without a
// sequence number, it starts at the oldest record.
func (w *world) subscribe(client *kinesis.Client, s *stream, from history.Place, n int) (got []string, err error) {
	start := &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
	if from.SequenceNumber != "" {
		start.Type, start.SequenceNumber = types.ShardIteratorTypeAtSequenceNumber, &from.SequenceNumber
	}
	out, err := client.SubscribeToShard(w.t.Context(), &kinesis.SubscribeToShardInput{ConsumerARN: &s.consumer, ShardId: &from.ShardID, StartingPosition: start})
	if err != nil {
		return nil, err
	}
	events := out.GetStream()
	defer events.Close()
	for len(got) < n {
		event, ok := (<-events.Events()).(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent)
		if !ok {
			return got, events.Err()
		}
		for _, r := range event.Value.Records {
			got = append(got, string(r.Data))
		}
	}
	return got, nil
}
