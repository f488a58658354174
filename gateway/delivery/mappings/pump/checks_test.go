package pump

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/leasestore"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the world's function and destination, and checks E1 to E5.

type event struct {
	Records []struct {
		Kinesis struct {
			SequenceNumber string
			Data           []byte
		}
	}
	Window                  struct{ Start, End time.Time }
	State                   struct{ Count int }
	ShardID                 string
	IsFinalInvokeForWindow  bool
	IsWindowTerminatedEarly bool

	raw     []byte
	at      time.Time
	records []*record
}

func answer(body string) function.Result {
	return function.Result{Outcome: function.Responded, Body: []byte(body)}
}

var (
	raises = function.Result{Outcome: function.Failed, Problem: "ValueError"}
	hangs  = function.Result{Outcome: function.Failed, Problem: "timeout"} // after 30 s
)

// reporting returns the response that reports a record as failed.
func (e event) reporting(i int) function.Result {
	return answer(`{"state":{},"batchItemFailures":[{"itemIdentifier":"` + e.Records[i].Kinesis.SequenceNumber + `"}]}`)
}

func (w *world) recordAt(sequence string) (l *shardLog, offset int) {
	n, err := stream.ParseSequence(sequence)
	if err != nil {
		w.T.Error(err)
	}
	return w.Logs[n.Shard], int(n.Counter - 1)
}

func (p *process) invoke(ctx context.Context, c function.Call) (result function.Result) {
	w, e := p.w, event{raw: c.Event, at: time.Now()}
	if err := json.Unmarshal(c.Event, &e); err != nil || len(c.Event) > maxEvent {
		w.T.Errorf("an event of %d bytes: %v", len(c.Event), err)
	}
	if p.Call(ctx, func() error {
		for _, r := range e.Records {
			l, o := w.recordAt(r.Kinesis.SequenceNumber)
			if o >= len(l.Records) || l.Records[o].data != string(r.Kinesis.Data) { // a recovery has overtaken the call
				e.records = append(e.records, &record{data: string(r.Kinesis.Data)})
				continue
			}
			w.checkOrder(l.Records[o])
			e.records = append(e.records, l.Records[o])
		}
		w.events, result = append(w.events, e), w.handler(e)
		done := 0
		if result.Outcome == function.Responded {
			if done = len(e.records); len(e.records) > 0 && w.settings().ReportsFailures {
				if i := slices.IndexFunc(e.records, func(r *record) bool {
					return string(e.reporting(slices.Index(e.records, r)).Body) == string(result.Body)
				}); i >= 0 {
					done = i
				}
			}
		}
		for i, r := range e.records {
			if r.handled = r.handled || i < done; i >= done && result.Outcome != function.NotReached {
				r.failures++
			}
		}
		return nil
	}) != nil {
		return function.Result{Problem: "no connection"}
	}
	if result.Problem == hangs.Problem {
		_ = wait.For(ctx, 30*time.Second)
	}
	return result
}

func (w *world) checkOrder(r *record) {
	if !r.delivered {
		for _, earlier := range w.all[:slices.Index(w.all, r)] {
			if earlier.key == r.key && !earlier.delivered && !earlier.gone && !earlier.filtered && !earlier.noticed {
				w.T.Errorf("E4: record %.20s comes before record %.20s of its key", r.data, earlier.data)
			}
		}
	}
	r.delivered = true
}

func (p *process) putFailure(ctx context.Context, key string, data []byte) error {
	w := p.w
	var all map[string]any
	var f struct {
		RequestContext   struct{ Condition string }
		KinesisBatchInfo struct{ StartSequenceNumber, EndSequenceNumber string }
	}
	if json.Unmarshal(data, &f) != nil || json.Unmarshal(data, &all) != nil {
		w.T.Errorf("a failure record is %s", data)
	}
	var covered []*record
	w.Do(func() {
		l, first := w.recordAt(f.KinesisBatchInfo.StartSequenceNumber)
		_, last := w.recordAt(f.KinesisBatchInfo.EndSequenceNumber)
		exhausted := f.RequestContext.Condition == "RetryAttemptsExhausted"
		recovered := slices.ContainsFunc(w.all, func(r *record) bool { return r.gone })
		for o := first; o <= last && o < len(l.Records); o++ {
			r := l.Records[o]
			if exhausted && (o == first || o == last) && !recovered && w.settings().TumblingWindowS == 0 && r.failures <= int(w.settings().MaxRetries) {
				w.T.Errorf("E5: record %.20s is discarded after %d attempts", r.data, r.failures)
			}
			if !exhausted || r.failures > 0 { // the others are in other lanes
				r.doomed, covered = true, append(covered, r)
			}
		}
	})
	return p.Call(ctx, func() error {
		if w.refusal != nil {
			return w.refusal
		}
		for _, r := range covered {
			r.noticed = true
		}
		w.failures, w.objects = append(w.failures, all), append(w.objects, key)
		return nil
	})
}

// checkWrites checks the writes that the lease store has accepted from a process.
func (w *world) checkWrites(p *process, writes []*pb.WriteItem) {
	for _, write := range writes {
		get := func(name string) []byte { return leasestore.Get(write.Item, name).GetScalar() }
		if write.Kind == pb.WriteItem_KIND_PUT && string(get("name")) == mappingID {
			w.holder = p
		}
		var c pb.MappingCheckpoint
		if string(get("group")) != mappingID || proto.Unmarshal(get("value"), &c) != nil {
			continue
		}
		old := w.cursors[c.Shard]
		if p != w.holder || c.Cursor.GetRecoveries() == old.GetRecoveries() && c.Cursor.GetOffset() < old.GetOffset() {
			w.T.Errorf("E3: the checkpoint of shard %d goes from %v to %v; by the holder: %t", c.Shard, old, c.Cursor, p == w.holder)
		}
		w.cursors[c.Shard] = c.Cursor
		position := metadata.MappingPosition(&pb.Mapping{Generation: c.Generation}, &c, w.State.Shard(w.ID, c.Shard))
		w.checkSettled(w.Logs[c.Shard].Records[:min(int(position), len(w.Logs[c.Shard].Records))])
	}
}

func (w *world) checkSettled(records []*record) {
	w.T.Helper()
	for _, r := range records {
		switch {
		case r.handled || r.gone || r.filtered || r.noticed:
		case r.doomed:
			w.T.Errorf("E2: record %.20s is given up without a failure record", r.data)
			return
		default:
			w.T.Errorf("E1: record %.20s is neither handled nor discarded", r.data)
			return
		}
	}
}
