package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"shardstream/stream"
)

func openTestSnaps(tb testing.TB, dir string) *snapStore {
	tb.Helper()
	s, err := openSnapStore(dir, func(err error) { tb.Errorf("fatal: %v", err) })
	must(tb, err)
	return s
}

func writeSnap(tb testing.TB, s *snapStore, index, term uint64, body string) {
	tb.Helper()
	conf := raft.Configuration{Servers: []raft.Server{{ID: "a/01234567", Address: "x"}, {Suffrage: raft.Nonvoter, ID: "b", Address: "y"}}}
	sink, err := s.Create(1, index, term, conf, index-1, nil)
	must(tb, err)
	if _, err := io.WriteString(sink, body); err != nil {
		tb.Fatal(err)
	}
	must(tb, sink.Close())
}

func snapContents(s *snapStore) (string, error) {
	metas, err := s.List()
	if err != nil {
		return "", err
	}
	var b strings.Builder
	for _, m := range metas {
		meta, r, err := s.Open(m.ID)
		if err != nil {
			return "", err
		}
		body, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil {
			return "", err
		}
		if int64(len(body)) != meta.Size || meta.Size != m.Size {
			return "", fmt.Errorf("%d bytes, not %d", len(body), meta.Size)
		}
		fmt.Fprintf(&b, "%+v %q\n", *meta, body)
	}
	return b.String(), nil
}

func TestSnapStoreKeepsTheNewest(t *testing.T) {
	dir := t.TempDir()
	s := openTestSnaps(t, dir)
	for i := range uint64(4) {
		writeSnap(t, s, 9+i, 3, fmt.Sprint("body ", i))
	}
	sink, err := s.Create(1, 99, 9, raft.Configuration{}, 1, nil)
	must(t, err)
	must(t, sink.Cancel())
	if _, err := s.Create(1, 99, 9, raft.Configuration{}, 1, nil); err != nil { // leaves an unfinished file, as a crash does
		t.Fatal(err)
	}
	want, err := snapContents(s)
	if err != nil || strings.Count(want, "\n") != 2 || !strings.Contains(strings.SplitN(want, "\n", 2)[0], "body 3") {
		t.Errorf("%v: %s", err, want)
	}
	got, err := snapContents(openTestSnaps(t, dir))
	if err != nil || got != want {
		t.Errorf("%v: %s", err, got)
	}
	if files, _ := os.ReadDir(dir); len(files) != 2 {
		t.Errorf("%d files are left", len(files))
	}
}

// TestSnapStoreBitFlips checks that the store reports any flipped bit, instead of falling back to an
// older snapshot.
func TestSnapStoreBitFlips(t *testing.T) {
	dir := t.TempDir()
	s := openTestSnaps(t, dir)
	writeSnap(t, s, 5, 1, "an older one")
	writeSnap(t, s, 9, 2, "the state of the world")
	name := snapName(2, 9)
	good, err := os.ReadFile(filepath.Join(dir, name))
	must(t, err)
	try := func(bad []byte, what string) {
		must(t, os.WriteFile(filepath.Join(dir, name), bad, 0o600))
		_, err := openSnapStore(dir, func(error) {})
		if stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", what, err)
		}
		// Open must also detect damage that happens after the start.
		var fatalErr error
		late := &snapStore{dir: dir, fatal: func(err error) { fatalErr = err }}
		if _, _, err := late.Open(name); stream.KindOf(err) != stream.Corrupt || fatalErr == nil {
			t.Errorf("%s, opened later: %v, fatal got %v", what, err, fatalErr)
		}
	}
	for i := range good {
		for bit := range 8 {
			bad := bytes.Clone(good)
			bad[i] ^= 1 << bit
			try(bad, fmt.Sprintf("byte %d bit %d", i, bit))
		}
		try(good[:i], fmt.Sprintf("cut to %d", i))
	}
	// A valid snapshot with the wrong file name is damage too.
	must(t, os.WriteFile(filepath.Join(dir, name), good, 0o600))
	must(t, os.Rename(filepath.Join(dir, name), filepath.Join(dir, snapName(2, 10))))
	if _, err := openSnapStore(dir, func(error) {}); stream.KindOf(err) != stream.Corrupt {
		t.Errorf("renamed: %v", err)
	}
}

// TestSnapshotOnAFullDisk checks that a failed snapshot does not stop the node.
func TestSnapshotOnAFullDisk(t *testing.T) {
	for name, size := range map[string]int{"fails in Close": 1, "fails in Write": 1 << 17} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			n := openNode(t, dir, nil)
			mustPropose(t, n, initCmd())
			mustPropose(t, n, register("a", strings.Repeat("d", size)))
			file := filepath.Join(dir, "snapshots", "1"+tmpSuffix)
			must(t, os.Symlink("/dev/full", file))
			err := n.raft.Snapshot().Error()
			if err == nil || !strings.HasSuffix(err.Error(), "no space left on device") || strings.Contains(err.Error(), "\n") {
				t.Fatalf("on a full disk: %v", err)
			}
			if _, err := os.Lstat(file); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the unfinished snapshot still exists: %v", err)
			}
			if err := n.raft.Snapshot().Error(); err != nil {
				t.Fatalf("with room: %v", err)
			}
			mustPropose(t, n, create("s", 1, "a"))
			want := encode(t, n.State())
			must(t, n.Close())
			if got := encode(t, openNode(t, dir, nil).State()); !bytes.Equal(got, want) {
				t.Error("the state differs after a restart")
			}
		})
	}
}

func TestSnapshotWithoutFileDescriptors(t *testing.T) {
	n := openNode(t, t.TempDir(), nil) // a fatal error fails the test
	mustPropose(t, n, initCmd())
	must(t, n.raft.Snapshot().Error())
	mustPropose(t, n, register("a", "d"))
	store := openTestSnaps(t, filepath.Join(n.failure.cfg.Dir, "snapshots"))
	list, err := store.List()
	must(t, err)
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	none := limit
	none.Cur = 0
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &none))
	made := n.raft.Snapshot().Error()
	_, _, opened := store.Open(list[0].ID)
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	if made == nil || !errors.Is(opened, syscall.EMFILE) {
		t.Errorf("made: %v, opened: %v", made, opened)
	}
	if err := n.raft.Snapshot().Error(); err != nil {
		t.Errorf("with descriptors: %v", err)
	}
}

func TestSnapStoreWriteErrorIsFatal(t *testing.T) {
	for name, act := range map[string]func(raft.SnapshotSink) error{
		"write": func(k raft.SnapshotSink) error { _, err := k.Write(make([]byte, 1<<20)); return err },
		"close": func(k raft.SnapshotSink) error { return k.Close() },
	} {
		var fatalErr error
		s, err := openSnapStore(t.TempDir(), func(err error) { fatalErr = err })
		must(t, err)
		sink, err := s.Create(1, 1, 1, raft.Configuration{}, 1, nil)
		must(t, err)
		must(t, sink.(*snapSink).file.Close())
		if err := act(sink); err == nil || fatalErr == nil {
			t.Errorf("%s: %v, fatal got %v", name, err, fatalErr)
		}
		if metas, err := s.List(); err != nil || len(metas) != 0 {
			t.Errorf("%s: %v, %d snapshots", name, err, len(metas))
		}
	}
}

// TestTwoSnapshotsOfOneIndex writes a node's own snapshot while the leader sends the same snapshot.
func TestTwoSnapshotsOfOneIndex(t *testing.T) {
	s := &snapStore{dir: t.TempDir(), fatal: func(err error) { t.Error(err) }}
	for range 2 {
		sink, err := s.Create(1, 7, 1, raft.Configuration{}, 1, nil)
		must(t, err)
		defer sink.Close()
	}
}

// TestSnapshotsThatEndTogether closes sinks concurrently, so that they remove the same old files.
func TestSnapshotsThatEndTogether(t *testing.T) {
	s := &snapStore{dir: t.TempDir(), fatal: func(err error) { t.Error(err) }}
	var wg sync.WaitGroup
	defer wg.Wait()
	for index := range uint64(32) {
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, nil)
		must(t, err)
		wg.Go(func() { _ = sink.Close() }) // fatal receives the error
	}
}
