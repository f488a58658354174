package reload

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "number")
		parse := func(contents [][]byte) (*int, error) {
			n, err := strconv.Atoi(string(contents[0]))
			return &n, err
		}
		if _, err := Open(parse, path); err == nil {
			t.Fatal("Open accepts a missing file")
		}
		write := func(text string) error { return os.WriteFile(path, []byte(text), 0o600) }
		if err := write("1"); err != nil {
			t.Fatal(err)
		}
		f, err := Open(parse, path)
		if err != nil {
			t.Fatal(err)
		}
		applied := 1
		for _, step := range []struct {
			content     string // "" removes the file
			want, lines int
		}{{"1", 1, 0}, {"2", 2, 1}, {"rubbish", 2, 1}, {"", 2, 1}, {"2", 2, 0}, {"3", 3, 1}} {
			if err = write(step.content); step.content == "" {
				err = os.Remove(path)
			}
			if err != nil {
				t.Fatal(err)
			}
			var log strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			f.Watch(ctx, slog.New(slog.NewTextHandler(&log, nil)), func(n *int) { applied = *n })
			cancel()
			if got := *f.Current(); got != step.want || applied != got || strings.Count(log.String(), "\n") != step.lines {
				t.Errorf("%+v: current %d, applied %d, log:\n%s", step, got, applied, &log)
			}
		}
	})
}

func TestWatchSkipsAFileThatIsBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "text")
		write := func(text string) {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Error(err)
			}
		}
		write("old")
		f, err := Open(func(contents [][]byte) (*string, error) { return new(string(contents[0])), nil }, path)
		if err != nil {
			t.Fatal(err)
		}
		write("ne")
		time.AfterFunc(readInterval+settleTime/2, func() { write("new") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		applied := ""
		f.Watch(ctx, slog.New(slog.DiscardHandler), func(s *string) { applied += *s })
		if applied != "new" {
			t.Errorf("applied %q", applied)
		}
	})
}
