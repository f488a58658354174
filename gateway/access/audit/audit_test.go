package audit

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func start(sink Sink, log io.Writer) *Log {
	dropped := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"event"})
	return Start(Config{Sink: sink, Now: time.Now, Logger: slog.New(slog.NewTextHandler(log, nil)), Dropped: dropped})
}

func add(l *Log, count int, e Event, key string) {
	for range count {
		l.Add(e, key, func() Line { return Line{Key: key} })
	}
}

func TestFloodPushesOutNoOtherLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		stuck := make(chan struct{})
		l := start(func(ctx context.Context, lines [][]byte) (int, error) {
			<-stuck
			return Writer(&out)(ctx, lines)
		}, io.Discard)
		synctest.Wait()
		add(l, 50_000, Unauthenticated, "")
		add(l, 201, Refused, "noisy")
		add(l, maxQueued+2, KeyUsed, "")
		time.Sleep(time.Second)
		add(l, 1, Refused, "quiet")
		add(l, 3000, Change, "noisy")
		close(stuck)
		l.Close(time.Second)
		for text, want := range map[string]int{
			`"event":"unauthenticated"`: 200, `"quiet"`: 1, `"event":"change"`: 3000,
			`"dropped":{"key-used":2,"refused":1,"unauthenticated":49800}`: 1,
		} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines with %s, want %d", got, text, want)
			}
		}
	})
}

func TestEachAccessGetsOneLineInAnInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := start(Writer(&out), io.Discard)
		read := func(owner string) {
			l.AddAccess(Access{Direction: Read, Stream: "s", Owner: owner}, func() Line { return Line{Key: owner} })
		}
		synctest.Wait()
		add(l, maxQueued, Read, "flood")
		read("late") // finds the queue full
		time.Sleep(time.Second)
		read("late")
		for range 25 {
			read("steady")
			time.Sleep(time.Minute)
		}
		l.Close(time.Second)
		if steady, late := strings.Count(out.String(), "steady"), strings.Count(out.String(), "late"); steady != 3 || late != 1 {
			t.Errorf("got %d and %d lines, want 3 and 1", steady, late)
		}
	})
}

func TestCloseLogsUnwrittenChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		l := start(func(context.Context, [][]byte) (int, error) { return 0, io.ErrClosedPipe }, &log)
		add(l, 1, Change, "ADMIN")
		l.Close(time.Second)
		if !strings.Contains(log.String(), "ADMIN") || strings.Count(log.String(), "closed pipe") != 1 {
			t.Error(log.String())
		}
	})
}

func TestFileSurvivesTornLineAndRotation(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "audit")
	must(os.WriteFile(path, []byte("torn"), 0o600))
	sink, err := File(path)
	must(err)
	for _, want := range []string{"torn\na\n", "a\n"} {
		n, err := sink(t.Context(), [][]byte{[]byte("a\n")})
		must(err)
		if got, _ := os.ReadFile(path); n != 1 || string(got) != want {
			t.Errorf("%d lines, %q; want %q", n, got, want)
		}
		must(os.Rename(path, path+".1"))
	}
}
