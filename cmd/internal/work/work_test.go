package work

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/wait"
)

// fakeQueue is a queue with visibility timeouts. A record's data is its index.
type fakeQueue struct {
	fault func(call string) error

	mu                   sync.Mutex
	until                []time.Time
	held                 map[byte]bool
	counts               [256]int32
	deliveries, mostHeld int
}

func (q *fakeQueue) Receive(ctx context.Context, limit int, _, visibility time.Duration) (records []sdk.QueueRecord, err error) {
	if err := q.fault("receive"); err != nil {
		return nil, err
	}
	q.mu.Lock()
	for i, until := range q.until {
		if len(records) < limit && !until.After(time.Now()) {
			q.until[i], q.held[byte(i)] = time.Now().Add(visibility), true
			q.counts[i]++
			records = append(records, sdk.QueueRecord{Data: []byte{byte(i)}, RecordId: new(fmt.Sprint(i)), ReceiveCount: new(q.counts[i])})
		}
	}
	q.deliveries, q.mostHeld = q.deliveries+len(records), max(q.mostHeld, len(q.held))
	q.mu.Unlock()
	if len(records) == 0 {
		err = wait.For(ctx, time.Second)
	}
	return records, err
}

func (q *fakeQueue) CheckReadable(context.Context) error { return q.fault("check") }

func (q *fakeQueue) Unfinished(context.Context) uint64 { return 0 }

func (q *fakeQueue) set(ctx context.Context, call string, r sdk.QueueRecord, d time.Duration) error {
	if err := errors.Join(ctx.Err(), q.fault(call)); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.until[r.Data[0]] = time.Now().Add(d)
	if d != visibility {
		delete(q.held, r.Data[0])
	}
	return nil
}

func (q *fakeQueue) Hide(ctx context.Context, r sdk.QueueRecord, d time.Duration) error {
	return q.set(ctx, "hide", r, d)
}

func (q *fakeQueue) Acknowledge(ctx context.Context, r sdk.QueueRecord) error {
	return q.set(ctx, "acknowledge", r, 1000*time.Hour)
}

const visibility = 30 * time.Second

// TestWorker asks each worker to stop after an hour of simulated time.
func TestWorker(t *testing.T) {
	const s, m, h = time.Second, time.Minute, time.Hour
	broken := errors.New("broken")
	denied := &sdk.CallError{Code: "AccessDeniedException", Err: errors.New("denied")}
	for _, c := range []struct {
		name           string
		records, slots int
		poison         byte // the command fails 20 times for each odd record below this index
		takes, timeout time.Duration
		// The calls in failing return fault, from the end of the first second until the time until.
		failing string
		fault   error
		until   time.Duration
		want    Counts
		wantErr error
	}{
		{name: "backlog", records: 200, slots: 13, takes: s, want: Counts{200, 0}},
		{name: "command outlasts the visibility timeout and the stop", records: 2, slots: 3, takes: 2 * h, want: Counts{2, 0}},
		{name: "stop leaves the backlog", records: 9, slots: 2, takes: 40 * m, want: Counts{4, 0}},
		{name: "timeout", records: 1, slots: 1, takes: h, timeout: 40 * m, want: Counts{0, 2}},
		{name: "lost record", records: 1, slots: 1, takes: 2 * h, failing: "hide", fault: sdk.ErrLost, until: 15 * s, want: Counts{1, 1}},
		{name: "extension is retried in time", records: 1, slots: 2, takes: m, failing: "hide", fault: broken, until: 28 * s, want: Counts{1, 0}},
		{name: "outage with running commands", records: 2, slots: 1, takes: m, failing: "hide acknowledge", fault: broken, until: 30 * m, want: Counts{2, 0}},
		{name: "outage of receives", records: 9, slots: 2, takes: m, failing: "receive", fault: broken, until: 30 * m, want: Counts{9, 0}},
		{name: "stop during an outage", records: 9, slots: 2, takes: m, failing: "acknowledge", fault: broken, until: 9 * h, want: Counts{0, 2}},
		{name: "no right to acknowledge", records: 9, slots: 2, takes: s, failing: "acknowledge", fault: denied, until: h, want: Counts{0, 2}, wantErr: denied},
		{name: "no right to receive", records: 1, slots: 2, takes: m, failing: "receive", fault: denied, until: h, want: Counts{1, 0}, wantErr: denied},
		{name: "missing command", records: 9, slots: 2, takes: s, failing: "command", fault: ErrCannotRun, until: h, want: Counts{0, 2}, wantErr: ErrCannotRun},
		{name: "failed record waits", records: 1, slots: 1, takes: s, failing: "command", fault: broken, until: 40 * s, want: Counts{1, 1}},
		{name: "retries of poison records cause no pause", records: 200, slots: 1, takes: s, poison: 40, want: Counts{200, 20 * 20}},
		// 5 failures at full speed, 6 after pauses of 1 to 32 s, then one each minute.
		{name: "command fails for half an hour", records: 200, slots: 1, takes: s, failing: "command", fault: broken, until: 30 * m, want: Counts{200, 5 + 6 + 28}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				q := &fakeQueue{until: make([]time.Time, c.records), held: map[byte]bool{}, fault: func(call string) error {
					if now := time.Since(began); strings.Contains(c.failing, call) && now >= s && now < c.until {
						return c.fault
					}
					return nil
				}}
				w := Worker{Queue: q, Concurrency: c.slots, Visibility: visibility, RetryAfter: m, Timeout: c.timeout, MaxPause: m, Log: io.Discard}
				w.Handle = func(ctx context.Context, r sdk.QueueRecord) error {
					_ = wait.For(ctx, c.takes) // like a command that exits with status 0 on SIGTERM
					if r.Data[0] < c.poison && r.Data[0]%2 == 1 && *r.ReceiveCount <= 20 {
						return broken
					}
					return q.fault("command")
				}
				ctx, cancel := context.WithTimeout(t.Context(), h)
				defer cancel()
				got, err := w.Run(ctx)
				if got != c.want || !errors.Is(err, c.wantErr) || q.deliveries != got.Acknowledged+got.Failed {
					t.Errorf("%+v of %d deliveries, error %v; want %+v, error %v", got, q.deliveries, err, c.want, c.wantErr)
				}
				if want := min(c.slots, c.records); q.mostHeld != want {
					t.Errorf("the worker held up to %d records, want %d", q.mostHeld, want)
				}
			})
		})
	}
}

// TestChildGetsAllData lets a child read the data after Handle has returned.
func TestChildGetsAllData(t *testing.T) {
	t.Chdir(t.TempDir())
	output, stdout, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	c := Command{Args: []string{"sh", "-c", "mkfifo go; exec 3<&0; (cat go; wc -c <&3) &"}, Stdout: stdout, Guard: io.Discard}
	err = c.Handle(t.Context(), sdk.QueueRecord{Data: make([]byte, 1_000_000), RecordId: new("id"), ReceiveCount: new(int32(1))})
	err = errors.Join(err, stdout.Close(), os.WriteFile("go", nil, 0o600))
	if got, _ := io.ReadAll(output); err != nil || string(got) != "1000000\n" {
		t.Errorf("the child counted %q bytes, error %v", got, err)
	}
}

func TestCommand(t *testing.T) {
	var out strings.Builder
	c := Command{Args: []string{"sh"}, Stdout: &out, Guard: io.Discard}
	run := func(script string) error {
		return c.Handle(t.Context(), sdk.QueueRecord{Data: []byte(script), RecordId: new("id"), PartitionKey: new("a\x00b"), ReceiveCount: new(int32(2))})
	}
	if err := run("no-such-program"); !errors.Is(err, ErrCannotRun) {
		t.Errorf("a missing program before the first success: %v", err)
	}
	unread := strings.Repeat("\n", 1<<20)
	if err := run("echo $RECORD_ID $RECORD_KEY $RECORD_RECEIVE_COUNT; exit" + unread); err != nil || out.String() != "id a\uFFFDb 2\n" {
		t.Errorf("printed %q, error %v", &out, err)
	}
	for _, script := range []string{"no-such-program", "exit 1", "kill -9 $$"} {
		if err := run(script); err == nil || errors.Is(err, ErrCannotRun) {
			t.Errorf("%s: %v, want a failure of this record only", script, err)
		}
	}
	c.Args = []string{"/no/such/program"}
	if err := run(""); !errors.Is(err, ErrCannotRun) {
		t.Errorf("a deleted program: %v", err)
	}
}

func TestUntilEmptyWaitsForUnreadableShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(time.Minute)
		q := &fakeQueue{until: []time.Time{back}, held: map[byte]bool{}, fault: func(call string) error {
			if call == "check" && time.Now().Before(back) {
				return errors.New("unreadable")
			}
			return nil
		}}
		var log strings.Builder
		w := Worker{Queue: q, Concurrency: 1, Visibility: visibility, UntilEmpty: true, Log: &log}
		w.Handle = func(context.Context, sdk.QueueRecord) error { return nil }
		if got, err := w.Run(t.Context()); got != (Counts{1, 0}) || err != nil || !strings.Contains(log.String(), "unreadable") {
			t.Errorf("got %+v, %v and %q", got, err, &log)
		}
	})
}
