package logqueue

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// destination calls delay before it accepts a line.
type destination struct {
	delay func()
	mu    sync.Mutex
	lines []string
}

func (d *destination) Write(line []byte) (int, error) {
	d.delay()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

func (d *destination) written() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.lines)
}

func report(dropped int) []byte { return fmt.Appendln(nil, "dropped", dropped) }

// fitting is the number of writeLines's lines that a writer can hold.
const fitting = writerCapacity / 1024

func writeLines(w io.Writer, count int) {
	for i := range count {
		fmt.Fprintf(w, "%1023d\n", i)
	}
}

func TestHealthyDestinationHasTheLineWhenWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &destination{delay: func() { time.Sleep(time.Millisecond) }}
		w := NewWriter(d, report)
		defer w.Close(nil)
		for i := range 500 {
			writeLines(w, 1)
			if got := len(d.written()); got != i+1 {
				t.Fatalf("%d of %d lines are written", got, i+1)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestStalledDestinationDropsAndCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		d := &destination{delay: func() { <-resume }}
		w, began := NewWriter(d, report), time.Now()
		defer w.Close(nil)
		for range 10 {
			writeLines(w, fitting)
			time.Sleep(waitPeriod)
		}
		if waited := time.Since(began) - 10*waitPeriod; waited > maxWait || w.Dropped() != 9*fitting {
			t.Errorf("the writes waited %v, and dropped %d lines", waited, w.Dropped())
		}
		close(resume)
		synctest.Wait()
		fmt.Fprintln(w, "later")
		var want []string
		for i := range fitting {
			want = append(want, fmt.Sprint(i))
		}
		if got := d.written(); !slices.Equal(got, append(want, fmt.Sprint("dropped ", 9*fitting), "later")) {
			t.Errorf("got %d lines that end with %q", len(got), got[len(got)-3:])
		}
	})
}

func TestSlowDestinationGetsTheFatalError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &destination{delay: func() { time.Sleep(maxWait / 3) }}
		w, began := NewWriter(d, nil), time.Now()
		writeLines(w, 10*fitting)
		if waited := time.Since(began); waited > maxWait {
			t.Errorf("the writes waited %v", waited)
		}
		w.Close([]byte("fatal\n"))
		got := d.written()
		if last := len(got) - 1; got[last] != "fatal" || last+int(w.Dropped()) != 10*fitting {
			t.Errorf("got %q, and %d lines are dropped", got, w.Dropped())
		}
	})
}

func TestCloseGivesUpOnAStalledDestination(t *testing.T) {
	for fatalError, want := range map[string]time.Duration{"": drainTimeout, "fatal\n": drainTimeout + fatalTimeout} {
		synctest.Test(t, func(t *testing.T) {
			unread, pipe := io.Pipe()
			defer unread.Close()
			w := NewWriter(pipe, report)
			writeLines(w, 2)
			began := time.Now()
			w.Close([]byte(fatalError))
			if got := time.Since(began); got != want {
				t.Errorf("Close(%q) took %v", fatalError, got)
			}
		})
	}
}

func TestClosedDestinationDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		reader.Close()
		w, began := NewWriter(pipe, report), time.Now()
		writeLines(w, 3)
		w.Close([]byte("fatal\n"))
		if time.Since(began) != 0 || w.Dropped() != 4 {
			t.Errorf("%d lines are dropped after %v", w.Dropped(), time.Since(began))
		}
	})
}
