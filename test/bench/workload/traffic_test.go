package workload

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type record struct{ key, data []byte }

// fakeSystem is a producer that delivers each call to an application, in one shard.
type fakeSystem struct {
	application *Application
	tamper      func(call int, records []record) []record
	calls       int
	added       []record
}

func (f *fakeSystem) Add(key, data []byte) { f.added = append(f.added, record{bytes.Clone(key), data}) }

func (f *fakeSystem) Flush() error {
	for _, r := range f.tamper(f.calls, f.added) {
		f.application.Deliver(0, r.key, r.data)
	}
	f.calls++
	f.added = nil
	return nil
}

// run sends 1,000 calls of four records on a simulated clock, one call every 10 ms.
func run(t *testing.T, kind Kind, oneKey bool, tamper func(call int, records []record) []record) (r Result, err error) {
	synctest.Test(t, func(t *testing.T) {
		epoch = time.Now()
		traffic := &Traffic{Records: Random(10)}
		traffic.Producers = []Producer{&fakeSystem{application: traffic.AddApplication(kind), tamper: tamper}}
		load := Load{Producers: 1, Batch: 4, OneKey: oneKey, Rate: 400, Duration: 10 * time.Second}
		load.Limit = 250 * time.Millisecond
		load.LatePercent = 1
		r, err = traffic.Run(t.Context(), load)
	})
	return r, err
}

func TestWrongDeliveriesFailTheTurn(t *testing.T) {
	for want, change := range map[string]func([]record) []record{
		"has 3999 of 4000": func(r []record) []record { return r[:3] },
		"twice":            func(r []record) []record { return []record{r[0], r[1], r[2], r[2]} },
		"out of order":     func(r []record) []record { return []record{r[0], r[2], r[1], r[3]} },
		"wrong data":       func(r []record) []record { return []record{{r[0].key, r[1].data}} },
		"not a UUID":       func(r []record) []record { return []record{{r[0].key[1:], r[0].data}} },
		"never sent":       func(r []record) []record { return []record{{stamp{serial: 1e6}.appendKey(nil), r[0].data}} },
	} {
		for _, oneKey := range []bool{false, true} {
			_, err := run(t, FanOut, oneKey, func(call int, records []record) []record {
				if call == 500 {
					return change(records)
				}
				return records
			})
			// Only their data tells apart records that share a key.
			if err == nil || !oneKey && !strings.Contains(err.Error(), want) {
				t.Errorf("one key %v: got the error %v, want %q", oneKey, err, want)
			}
		}
	}
}

// A stall delays the calls that are due meanwhile, although each is quick once it is sent.
func TestLatencyCountsFromTheSchedule(t *testing.T) {
	for _, c := range []struct {
		kind   Kind
		stall  time.Duration
		within bool
	}{
		{FanOut, 340 * time.Millisecond, true}, // 9 of 1,000 calls are late
		{FanOut, 370 * time.Millisecond, false},
		{Polling, 590 * time.Millisecond, true},
		{Polling, 620 * time.Millisecond, false},
	} {
		for _, oneKey := range []bool{false, true} {
			r, err := run(t, c.kind, oneKey, func(call int, records []record) []record {
				if call == 100 {
					time.Sleep(c.stall)
				}
				return records
			})
			if err != nil || r.WithinLimit != c.within {
				t.Fatalf("%+v: within the limit: %v, error %v", c, r.WithinLimit, err)
			}
			if complete := r.Records == 4000; complete != c.within {
				t.Errorf("%+v: %d records were sent, but only a turn above the limit ends early", c, r.Records)
			}
			if p99 := r.PutToGet[0].Percentile(99); p99 < 200 {
				t.Errorf("%+v: the p99 of %v ms omits the delayed calls", c, p99)
			}
		}
	}
}

// flakyProducer fails every fourth call.
type flakyProducer struct{ calls int }

func (*flakyProducer) Add(_, _ []byte) {}

func (p *flakyProducer) Flush() error {
	p.calls++
	if p.calls%4 == 0 {
		return errors.New("unavailable")
	}
	return nil
}

func TestFailedCallsAreCountedUntilBackgroundWorkEnds(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("the backup failed")} {
		synctest.Test(t, func(t *testing.T) {
			traffic := &Traffic{Records: Random(10), Producers: []Producer{new(flakyProducer)}}
			load := Load{Producers: 1, Batch: 2, Rate: 2, Duration: time.Hour, CountFailures: true}
			load.Background = func(context.Context) error {
				time.Sleep(7500 * time.Millisecond)
				return outcome
			}
			r, err := traffic.Run(t.Context(), load)
			if !errors.Is(err, outcome) || r.FailedCalls != 2 || r.Records != 12 {
				t.Errorf("got %d failed calls, %d records and the error %v, want 2, 12 and %v", r.FailedCalls, r.Records, err, outcome)
			}
		})
	}
}
