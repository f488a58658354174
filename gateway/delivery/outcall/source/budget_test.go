package source

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/kinesis"
)

var describeRequest = request{op: "DescribeStreamSummary"}

// describeAtOnce makes n descriptions in parallel, and returns how long they take.
func describeAtOnce(t *testing.T, b *budget, n int) time.Duration {
	began := time.Now()
	var callers sync.WaitGroup
	for range n {
		callers.Go(func() {
			if err := b.run(t.Context(), describeRequest, func() error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	return time.Since(began)
}

func TestBudgetPacesDescriptionsUnlessTheSourceHasNoQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget()
		if d := describeAtOnce(t, b, 50); d < 10*time.Second || d > 15*time.Second {
			t.Errorf("50 descriptions take %v, want a fifth of AWS's quota", d)
		}
		b.isShardstream.Store(true)
		if d := describeAtOnce(t, b, 50); d != 0 {
			t.Errorf("50 descriptions of a Shardstream cluster take %v", d)
		}
		b.hasThrottled.Store(true)
		if d := describeAtOnce(t, b, 50); d < 10*time.Second {
			t.Errorf("after a throttle, 50 descriptions take %v", d)
		}
	})
}

func TestPolicyReadsOfManyMirrorsAllFinishAndLetARequestPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget()
		read := func(ctx context.Context) {
			if err := b.run(ctx, request{op: "GetResourcePolicy"}, func() error { return nil }); err != nil {
				t.Error(err)
			}
		}
		var mirrors sync.WaitGroup
		defer mirrors.Wait()
		for range 1000 {
			mirrors.Go(func() { read(t.Context()) })
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		read(ctx)
	})
}

func TestRetriesEndWithTheThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, timeout := range []time.Duration{3 * time.Second, time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			began, throttle := time.Now(), &Error{Throttled: true}
			err := newBudget().run(ctx, describeRequest, func() error { return throttle })
			cancel()
			if d := time.Since(began); err != error(throttle) || d < 2*time.Second || d > min(timeout, retryFor) {
				t.Errorf("with a timeout of %v: got %v after %v", timeout, err, d)
			}
		}
	})
}

const description = `{"StreamDescriptionSummary":{"StreamCreationTimestamp":1,"RetentionPeriodHours":24}}`

func TestOnlyControlCallsAreRetried(t *testing.T) {
	var calls atomic.Int64
	s := serve(t, func(w http.ResponseWriter, _ string, _ map[string]any) {
		if calls.Add(1) <= 2 {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		fmt.Fprint(w, description)
	})
	if _, err := s.Records(t.Context(), "i", 1, nil); !IsThrottle(err) {
		t.Errorf("GetRecords: got %v, want the throttle", err)
	}
	if _, err := s.Describe(t.Context()); err != nil || calls.Load() != 3 {
		t.Errorf("DescribeStreamSummary: got %v after %d calls", err, calls.Load())
	}
}

func TestControlCallsSurviveATransientError(t *testing.T) {
	refuse := func(status int, code string) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) {
			w.WriteHeader(status)
			fmt.Fprintf(w, `{"__type":%q}`, code)
		}
	}
	for name, c := range map[string]struct {
		fail                func(http.ResponseWriter)
		failures, wantCalls int64
	}{
		"status 500":           {refuse(500, "InternalFailure"), 1, 2},
		"status 504":           {refuse(504, ""), 1, 2},
		"RequestLimitExceeded": {refuse(400, "RequestLimitExceeded"), 1, 2},
		"RequestTimeout":       {refuse(400, "RequestTimeout"), 1, 2},
		"a broken connection":  {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, 1, 2},
		"an outage":            {refuse(503, "ServiceUnavailable"), 100, transientAttempts},
		"a missing permission": {refuse(400, "AccessDeniedException"), 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var calls atomic.Int64
			s := serve(t, func(w http.ResponseWriter, _ string, _ map[string]any) {
				if calls.Add(1) <= c.failures {
					c.fail(w)
					return
				}
				fmt.Fprint(w, description)
			})
			_, err := s.Describe(t.Context())
			if succeeds := c.wantCalls > c.failures; (err == nil) != succeeds || calls.Load() != c.wantCalls {
				t.Errorf("got %v after %d calls", err, calls.Load())
			}
		})
	}
}

func TestDescriptionHasTheFactsOfAShardstreamSource(t *testing.T) {
	if got, err := always(t, 200, description).Describe(t.Context()); err != nil || got.IsShardstream || got.IsMirror {
		t.Errorf("without the field: got %+v, %v", got, err)
	}
	for _, facts := range []kinesis.SourceFacts{{IsMirror: true}, {HasShardLimits: true}} {
		encoded, _ := json.Marshal(facts)
		got, err := always(t, 200, `{"ShardstreamSource":`+string(encoded)+","+description[1:]).Describe(t.Context())
		if err != nil || !got.IsShardstream || got.IsMirror != facts.IsMirror || got.HasShardLimits != facts.HasShardLimits {
			t.Errorf("%+v: got %+v, %v", facts, got, err)
		}
	}
	_, err := always(t, 400, `{"__type":"`+kinesis.CodeOwnMirror+`"}`).Describe(t.Context())
	if err == nil || !strings.Contains(err.Error(), "this mirror itself") {
		t.Errorf("a call to the own stream: got %v", err)
	}
}
