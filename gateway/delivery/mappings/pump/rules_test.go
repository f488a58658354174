package pump

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/delivery/assign"
	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// scenario runs f in a world without random faults. Shard 0 has these records before f starts a gateway.
func scenario(t *testing.T, change func(*pb.MappingSettings), data []string, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, change)
		for _, d := range data {
			w.put(0, d)
		}
		f(w)
	})
}

func defaults(*pb.MappingSettings) {}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint(i+1))
	}
	return all
}

func (w *world) run(d time.Duration, then func()) (p *process) {
	w.Do(func() { p = w.start() })
	w.after(d, then)
	return p
}

func (e event) has(data string) int {
	return slices.IndexFunc(e.records, func(r *record) bool { return r.data == data })
}

// expectCalls compares the data of all calls so far with a text such as "1 2|3".
func (w *world) expectCalls(want string) {
	w.T.Helper()
	var calls []string
	for _, e := range w.events {
		var data []string
		for _, r := range e.records {
			data = append(data, r.data[:min(len(r.data), 8)])
		}
		calls = append(calls, strings.Join(data, " "))
	}
	if got := strings.Join(calls, "|"); got != want {
		w.T.Errorf("got the calls %q, want %q", got, want)
	}
}

// expectFailure requires these parts in the JSON of the only failure record.
func (w *world) expectFailure(parts ...string) {
	w.T.Helper()
	got, _ := json.Marshal(w.failures)
	for _, part := range parts {
		if len(w.failures) != 1 || strings.Contains(string(got), strings.TrimPrefix(part, "!")) == (part[0] == '!') {
			w.T.Errorf("want one failure record with %s, got %.2000s", part, got)
		}
	}
}

func TestEvent(t *testing.T) {
	scenario(t, defaults, []string{"hi"}, func(w *world) {
		w.run(time.Second, func() {
			n := stream.RecordSequence(0, 946684800, 0, 946684800).String()
			want := `{"Records":[{"kinesis":{"kinesisSchemaVersion":"1.0","partitionKey":"0","sequenceNumber":"` + n + `","data":"aGk=","approximateArrivalTimestamp":946684800.000},` +
				`"eventSource":"aws:kinesis","eventVersion":"1.0","eventID":"shardId-000000000000:` + n + `","eventName":"aws:kinesis:record",` +
				`"invokeIdentityArn":"arn:aws:iam::000000000000:role/m","awsRegion":"us-east-1","eventSourceARN":"arn:aws:kinesis:us-east-1:000000000000:stream/orders"}]}`
			if got := string(w.events[0].raw); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		})
	})
}

func TestBisectionFindsThePoisonRecord(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.Bisect, s.MaxRetries = true, 6 }, numbers(100), func(w *world) {
		w.handler = func(e event) function.Result {
			if e.has("37") >= 0 {
				return raises
			}
			return answer("")
		}
		var other *record
		w.run(2*time.Second, func() { other = w.put(15, "other") })
		w.after(100*time.Millisecond, func() {
			if s := w.summary(); !other.handled || s.FailingShards != 1 || s.Error.Text != "ValueError" {
				t.Errorf("the other shard is handled: %t; %v", other.handled, s)
			}
		})
		w.after(time.Minute, func() {
			w.expectFailure(`"batchSize":1,`, `"approximateInvokeCount":7`, `"functionError":"Unhandled"`, `"condition":"RetryAttemptsExhausted"`)
			if s := w.summary(); s.Totals.Handled != 99+1 || s.Totals.Discarded != 1 || s.FailingShards != 0 {
				t.Errorf("got %v", s)
			}
		})
	})
}

func TestRestOfAPartialSuccessHasNewAttempts(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.ReportsFailures, s.MaxRetries = true, 3 }, numbers(3), func(w *world) {
		w.handler = func(e event) function.Result { return e.reporting(e.has("3")) }
		w.run(100*time.Millisecond, func() {
			if got := w.cursors[0].GetOffset(); got != 2 {
				t.Errorf("the checkpoint is at %d", got)
			}
		})
		w.after(time.Minute, func() {
			w.expectCalls("1 2 3|3|3|3|3")
			w.expectFailure(`"approximateInvokeCount":4`, `"functionError":null`)
		})
	})
}

func TestEightAttemptsInAMinuteAndThenTheAgeLimit(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.MaxAgeS, s.OnFailure = 60, "arn:aws:s3:::lake" }, numbers(1), func(w *world) {
		w.handler = func(event) function.Result { return raises }
		w.run(2*time.Minute, func() {
			w.expectCalls("1|1|1|1|1|1|1|1")
			w.expectFailure(`"condition":"RecordAgeExceeded"`, "!responseContext", `"payload":"{\"Records\":[{`)
			if !regexp.MustCompile(`^aws/lambda/m/shardId-0{12}/2000/01/01/2000-01-01T00\.01\.0\d-[-0-9a-f]{36}$`).MatchString(w.objects[0]) {
				t.Errorf("got the key %s", w.objects[0])
			}
		})
	})
}

func TestRefusedFailureRecordBlocksItsShard_E2(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.MaxRetries, s.BatchSize = 0, 1 }, numbers(2), func(w *world) {
		w.handler, w.refusal = func(event) function.Result { return raises }, errors.New("no such stream")
		w.run(time.Hour, func() {
			if w.expectCalls("1"); !strings.HasSuffix(w.summary().Error.Text, ":failures: no such stream") {
				t.Errorf("got %v", w.summary())
			}
			w.refusal = nil
		})
		w.after(time.Minute, func() { w.expectCalls("1|2") })
	})
}

func TestBatchIsDueWhenFullOrLargeOrAfterItsWindow(t *testing.T) {
	large := func(name string, mib int) string { return name + strings.Repeat("-", mib<<20) }
	data := append(numbers(3), large("a", 2), large("b", 3), large("c", 5), "4")
	scenario(t, func(s *pb.MappingSettings) { s.BatchSize, s.BatchingWindowS = 3, 10 }, data, func(w *world) {
		w.run(9*time.Second, func() {
			w.expectCalls("1 2 3|a-------|b-------")
			w.expectFailure("MaximumPayloadSizeExceeded")
			w.put(0, "5")
		})
		w.after(2*time.Second, func() { w.expectCalls("1 2 3|a-------|b-------|4 5") })
	})
}

func TestWindowEndsWhenIdleOrTooLarge(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.TumblingWindowS = 60 }, numbers(2), func(w *world) {
		w.handler = func(e event) function.Result {
			return answer(fmt.Sprintf(`{"state":{"count":%d,"pad":"%s"}}`, e.State.Count+len(e.records), strings.Repeat("-", (1+e.has("large"))*maxState)))
		}
		w.run(30*time.Second, func() { w.put(0, "3") })
		w.after(34*time.Second, func() { w.expectCalls("1 2|3") })
		w.after(2*time.Second, func() {
			if w.expectCalls("1 2|3|"); w.events[2].State.Count != 3 || !w.events[2].IsFinalInvokeForWindow || w.events[2].IsWindowTerminatedEarly {
				t.Errorf("got %s", w.events[2].raw)
			}
			w.put(0, "large")
		})
		w.after(time.Second, func() {
			if w.expectCalls("1 2|3||large|"); !w.events[4].IsWindowTerminatedEarly || w.events[3].State.Count != 0 || w.cursors[0].Offset != 4 {
				t.Errorf("the window has not ended early at %v", w.cursors[0])
			}
		})
	})
}

func TestLargeStateEndsItsWindowWithinACycle(t *testing.T) {
	data := []string{"a" + strings.Repeat("-", 2<<20), "b" + strings.Repeat("-", 3<<20)}
	scenario(t, func(s *pb.MappingSettings) { s.TumblingWindowS = 60 }, data, func(w *world) {
		w.handler = func(e event) function.Result {
			return answer(fmt.Sprintf(`{"state":{"count":%d,"pad":"%s"}}`, e.State.Count+len(e.records), strings.Repeat("-", (1+e.has(data[0]))*3*maxState)))
		}
		w.run(time.Second, func() {
			if w.expectCalls("a-------||b-------"); !t.Failed() && (!w.events[1].IsWindowTerminatedEarly || w.events[2].State.Count != 0 || w.cursors[0].Offset != 1) {
				t.Errorf("the window has not ended early at %v", w.cursors[0])
			}
		})
		w.after(2*time.Minute, func() {
			if w.expectCalls("a-------||b-------|"); !t.Failed() && (w.events[3].IsWindowTerminatedEarly || w.events[3].State.Count != 1) {
				t.Errorf("got %.500s", w.events[3].raw)
			}
		})
	})
}

func TestExpiredRecordsAreCounted_E1(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.BatchSize = 2 }, numbers(6), func(w *world) {
		w.Expire(0, 1)
		w.handler = func(e event) function.Result {
			if e.has("2") >= 0 {
				return raises
			}
			return answer("")
		}
		w.run(2*cacheLife, func() { w.events = w.events[:1]; w.Expire(0, 4) })
		w.after(time.Minute, func() {
			if w.expectCalls("2 3|5 6"); w.summary().Totals.Expired != 4 {
				t.Errorf("got %v", w.summary())
			}
		})
	})
}

func TestAssignmentMovesAtOnceAfterAStopAndSoonAfterADeath(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		first := w.run(time.Second, func() {})
		w.Do(func() { w.start().lacks = true })
		second := w.run(time.Minute, func() {})
		first.stop()
		w.Do(func() { w.put(0, "2") })
		w.after(assign.HeartbeatEvery+time.Second, func() { w.expectCalls("1|2") })
		w.run(time.Minute, func() {
			second.Dead = true
			w.put(0, "3")
		})
		w.after(14*time.Second, func() { w.expectCalls("1|2|3") })
	})
}

func TestDisabledMappingKeepsItsPlace(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		w.run(time.Second, func() { w.putMapping(mappingID, func(m *pb.Mapping) { m.Enabled = false }) })
		w.after(time.Second, func() { w.uses = 0; w.put(0, "2") })
		w.after(time.Hour, func() {
			if w.expectCalls("1"); w.uses > 0 {
				t.Errorf("a disabled mapping has called the lease store %d times", w.uses)
			}
			w.putMapping(mappingID, func(m *pb.Mapping) { m.Enabled = true })
		})
		w.after(time.Second, func() { w.expectCalls("1|2") })
	})
}

func TestHangingFunctionCostsOnlyItsMapping_E7(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		w.putMapping("hanging", func(*pb.Mapping) {})
		w.handler = func(e event) function.Result {
			if strings.Contains(string(e.raw), "role/hanging") {
				return hangs
			}
			return answer("")
		}
		w.run(time.Second, func() { w.put(0, "2") })
		w.after(time.Second, func() { w.expectCalls("1|1|2") })
	})
}

func TestIdleMappingsShareTheirRenewals(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		for i := range 50 {
			w.putMapping(fmt.Sprint("idle", i), func(*pb.Mapping) {})
		}
		w.run(10*time.Second, func() { w.uses, w.reads = 0, 0 })
		w.after(time.Minute, func() {
			if w.uses > 2*20 || w.reads > 51*2 {
				t.Errorf("an idle minute took %d calls of the lease store and %d reads", w.uses, w.reads)
			}
		})
	})
}

func TestResponses(t *testing.T) {
	place := func(sequence string) int { return slices.Index([]string{"a", "b", "c"}, sequence) }
	const failed = -1
	for body, want := range map[string]int{
		``: 3, `null`: 3, `[]`: 3, `{}`: 3, `"ok"`: 3, `{"batchItemFailures":[]}`: 3, `{"batchItemFailures":null}`: 3,
		`{"batchItemFailures":[{"itemIdentifier":"c"},{"itemIdentifier":"b"}]}`: 1, `{"batchItemFailures":[{"itemIdentifier":"a"}]}`: 0,
		`{"batchItemFailures":[{}]}`: failed, `{"batchItemFailures":[null]}`: failed, `{"batchItemFailures":[{"itemIdentifier":null}]}`: failed,
		`{"batchItemFailures":[{"itemIdentifier":""}]}`: failed, `{"batchItemFailures":[{"itemIdentifier":1}]}`: failed,
		`{"batchItemFailures":[{"itemIdentifier":"c"},{"itemIdentifier":"z"}]}`: failed, `{"batchItemFailures":"b"}`: failed, `<html>`: failed, `{"batchItem`: failed,
	} {
		done, _, err := readResponse(&pb.MappingSettings{ReportsFailures: true}, []byte(body), 3, place)
		if (err != nil) != (want == failed) || done != max(want, 0) {
			t.Errorf("%s: got %d, %v; want %d", body, done, err, want)
		}
		if done, _, err := readResponse(&pb.MappingSettings{}, []byte(body), 3, place); done != 3 || err != nil {
			t.Errorf("%s without ReportBatchItemFailures: got %d, %v", body, done, err)
		}
		if _, _, err := readResponse(&pb.MappingSettings{TumblingWindowS: 1}, []byte(body), 3, place); err == nil {
			t.Errorf("%s passes for a window's state", body)
		}
	}
}

func TestFilters(t *testing.T) {
	filters, err := ParseFilters([]string{`{"data":{"a":[{"exists":false}]}}`, `{"partitionKey":["k\"1"]}`})
	if err != nil {
		t.Fatal(err)
	}
	for record, want := range map[[2]string]bool{
		{"k", `{"b":1}`}: true, {"k", ` {"a":1}`}: false, {"k", `text`}: false, {`k"1`, `text`}: true, {"k", `1,"partitionKey":"k\"1"`}: false,
	} {
		r := stream.Record{PartitionKey: []byte(record[0]), Data: []byte(record[1])}
		verdict, _ := filters.Judge(t.Context(), r, new([]byte))
		if got := verdict == Passes; got != want {
			t.Errorf("%q: got %t", record, got)
		}
	}
}

func TestRecoveryAndReshardDuringACall_E1(t *testing.T) {
	scenario(t, defaults, numbers(5), func(w *world) {
		w.handler = func(e event) function.Result {
			if e.has("1") >= 0 {
				w.Recover(w.shardOf(0), 2)
				w.put(0, "new")
				w.Split(w.shardOf(0))
				w.put(0, "child")
			}
			return answer("")
		}
		w.run(time.Second, func() { w.expectCalls("1 2 3 4 5|new|child") })
	})
}

func TestCheckpointOfALostShardIsIgnored_E1(t *testing.T) {
	scenario(t, defaults, numbers(2), func(w *world) {
		w.rewind(&pb.MappingCheckpoint{Version: 1, ShardCreatedMs: 1, Cursor: &pb.ChannelCursor{Offset: 2}})
		w.run(time.Second, func() { w.expectCalls("1 2") })
	})
}

func TestIdleWorkerNoticesARewind(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		w.run(time.Second, func() {
			w.rewind(&pb.MappingCheckpoint{Version: 2, ShardCreatedMs: w.shardOf(0).CreatedMs, Cursor: &pb.ChannelCursor{}})
		})
		w.after(3*assign.HeartbeatEvery, func() { w.expectCalls("1|1") })
	})
}

func TestForwarderGivesUpOnlyTheRecordThatFails(t *testing.T) {
	rest, discard := next(&pb.MappingSettings{}, batch{entries: make([]entry, 5)}, result{reached: true, onlyFirst: true})
	if discard || len(rest) != 2 || len(rest[0].entries) != 1 || len(rest[1].entries) != 4 {
		t.Errorf("got %v, %t", rest, discard)
	}
}

func TestFailureEndsWithItsRecords(t *testing.T) {
	for name, end := range map[string]func(*world){
		"expired": func(w *world) { w.Expire(0, 1) },
		"filtered": func(w *world) {
			w.all[0].filtered = true
			w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.Filters = []string{`{"partitionKey":["other"]}`} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, defaults, numbers(1), func(w *world) {
				w.handler = func(event) function.Result { return raises }
				w.run(time.Minute, func() {
					if s := w.summary(); s.FailingShards != 1 {
						w.T.Errorf("at first got %v", s)
					}
					end(w)
				})
				w.after(time.Minute, func() {
					if s := w.summary(); s.FailingShards != 0 || s.Error.Text != "ValueError" {
						w.T.Errorf("got %v", s)
					}
				})
			})
		})
	}
}

func TestIdleShardEndsThePreviousHoldersFailure(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		w.rewind(&pb.MappingCheckpoint{Version: 1, Error: &pb.ChannelError{AtMs: 1, Text: "can't read the shard", Failures: 3}})
		w.run(time.Minute, func() {
			if s := w.summary(); s.FailingShards != 0 {
				t.Errorf("got %v", s)
			}
		})
	})
}

func TestRemovedFunctionStopsItsRetries(t *testing.T) {
	scenario(t, defaults, numbers(1), func(w *world) {
		w.handler = func(event) function.Result { return raises }
		p := w.run(time.Minute, func() {})
		w.Do(func() { p.lacks, w.uses = true, 0 })
		w.after(time.Minute, func() {
			if w.uses > 20 {
				t.Errorf("the gateway has called the lease store %d times", w.uses)
			}
		})
	})
}

func TestFiltersCheckTheFieldsOfAlternatives(t *testing.T) {
	for _, pattern := range []string{`{"$or":[{"status":["paid"]},{"data":{"a":[1]}}]}`, `{"$or":[{"$or":[{"status":["paid"]}]}]}`} {
		if _, err := ParseFilters([]string{pattern}); err == nil || !strings.Contains(err.Error(), `{"data":{"status":...}}`) {
			t.Errorf("%s: got %v", pattern, err)
		}
	}
	if _, err := ParseFilters([]string{`{"$or":[{"partitionKey":["k"]},{"data":{"$or":[{"a":[1]},{"b":[2]}]}}]}`}); err != nil {
		t.Error(err)
	}
}
