// Package text formats numbers, sizes and times for people, and draws a progress line.
package text

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

type integer interface{ ~int | ~int64 | ~uint64 }

// Count formats 1234567 as "1,234,567".
func Count[N integer](n N) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Plural formats a number with its noun, as in "1 shard" and "2 shards".
func Plural[N integer](n N, noun string) string {
	switch {
	case n == 1:
	case strings.HasSuffix(noun, "ch"):
		noun += "es"
	default:
		noun += "s"
	}
	return Count(n) + " " + noun
}

// Bytes formats 1536 as "1.5 KiB".
func Bytes[N integer](n N) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	v, i := float64(n), 0
	for v >= 1024 && i < len(units)-1 {
		v /= 1024
		i++
	}
	if i == 0 || v >= 100 {
		return fmt.Sprintf("%.0f %s", v, units[i])
	}
	return fmt.Sprintf("%.1f %s", v, units[i])
}

func PerSecond(n int64, d time.Duration) int64 { return int64(float64(n) / max(d.Seconds(), 1e-9)) }

// Time formats Unix milliseconds, and 0 as "".
func Time(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// Progress calls line twice a second and draws the result on w. line gets the time since its
// previous call. stop erases the text. If w is not a terminal, Progress prints nothing, so that logs
// stay readable.
func Progress(w io.Writer, line func(since time.Duration) string) (stop func()) {
	if !IsTerminal(w) {
		return func() {}
	}
	done := make(chan struct{})
	var drawing sync.WaitGroup
	drawing.Go(func() {
		ticker := time.NewTicker(500 * time.Millisecond)
		defer ticker.Stop()
		last := time.Now()
		for {
			select {
			case <-done:
				fmt.Fprint(w, "\r\x1b[K")
				return
			case now := <-ticker.C:
				fmt.Fprintf(w, "\r\x1b[K%s", line(now.Sub(last)))
				last = now
			}
		}
	})
	return func() {
		close(done)
		drawing.Wait()
	}
}

// IsTerminal reports whether an input or an output is a terminal. The null device, which cron, xargs and
// container runtimes pass to their commands, is a character device too, but has no window size.
func IsTerminal(stream any) bool {
	if wrapper, ok := stream.(interface{ Unwrap() io.Writer }); ok {
		stream = wrapper.Unwrap()
	}
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	_, err = unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}
