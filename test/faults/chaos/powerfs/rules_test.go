package powerfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/proctest"
)

// script runs file operations in dir, one per line.
func script(t *testing.T, dir, lines string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		w := strings.Fields(line)
		if len(w) == 0 {
			continue
		}
		for i := 1; i < len(w); i++ {
			if w[0] != "write" || i == 1 {
				w[i] = filepath.Join(dir, w[i])
			}
		}
		var err error
		switch w[0] {
		case "write":
			err = os.WriteFile(w[1], []byte(w[2]), 0o644)
		case "sync":
			err = syncPath(w[1])
		case "mkdir":
			err = os.Mkdir(w[1], 0o755)
		case "mv":
			err = os.Rename(w[1], w[2])
		case "rm":
			err = os.Remove(w[1])
		default:
			t.Fatalf("unknown operation %q", w[0])
		}
		must(t, err)
	}
}

// tree returns the content of a directory, such as "a=content b/ b/c=content".
func tree(t *testing.T, dir string) string {
	t.Helper()
	var all []string
	must(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(dir, name)
		if err != nil || rel == "." {
			return err
		}
		if e.IsDir() {
			all = append(all, rel+"/")
			return nil
		}
		text, err := os.ReadFile(name)
		all = append(all, rel+"="+string(text))
		return err
	}))
	return strings.Join(all, " ")
}

// TestRules checks that a power loss without torn writes leaves exactly what was synced.
func TestRules(t *testing.T) {
	p := mounted(t)
	for _, c := range []struct{ name, before, after, left string }{
		{"nothing is synced", "", "write a 1", ""},
		{"only the file is synced", "", "write a 1\nsync a", ""},
		{"only the directory is synced", "", "write a 1\nsync .", "a="},
		{"both are synced", "", "write a 1\nsync a\nsync .", "a=1"},
		{"overwritten", "write a old", "write a new", "a=old"},
		{"overwritten, synced", "write a old", "write a new\nsync a", "a=new"},
		{"removed", "write a 1", "rm a", "a=1"},
		{"removed, synced", "write a 1", "rm a\nsync .", ""},
		{"renamed", "write a 1", "mv a b", "a=1"},
		{"renamed, synced", "write a 1", "mv a b\nsync .", "b=1"},
		{"replaced", "write a old", "write b new\nsync b\nmv b a", "a=old"},
		{"replaced, synced", "write a old", "write b new\nsync b\nmv b a\nsync .", "a=new"},
		{"replaced by an unsynced file", "write a old", "write b new\nmv b a\nsync .", "a="},
		{"a new directory", "", "mkdir d\nwrite d/a 1\nsync d/a\nsync d", ""},
		{"a new directory, synced", "", "mkdir d\nwrite d/a 1\nsync d/a\nsync d\nsync .", "d/ d/a=1"},
		{"a new directory, synced without its content", "", "mkdir d\nwrite d/a 1\nsync d/a\nsync .", "d/"},
		{"a renamed directory", "mkdir d\nwrite d/a 1", "mv d e\nwrite e/b 2\nsync e/b\nsync e", "d/ d/a=1 d/b=2"},
		{"a renamed directory, synced", "mkdir d\nwrite d/a 1", "mv d e\nsync .", "e/ e/a=1"},
		{"moved to another directory, which is synced", "mkdir d\nmkdir e\nwrite d/a 1", "mv d/a e/b\nsync e", "d/ e/ e/b=1"},
		{"moved from a directory, which is synced", "mkdir d\nmkdir e\nwrite d/a 1", "mv d/a e/b\nsync d", "d/ e/ e/b=1"},
		{"moved to another directory, none is synced", "mkdir d\nmkdir e\nwrite d/a 1", "mv d/a e/b\nsync .", "d/ d/a=1 e/"},
		{"a directory moved to another one", "mkdir d\nmkdir e\nwrite d/a 1", "mv d e/d\nsync e", "e/ e/d/ e/d/a=1"},
		{"removed with its content", "mkdir d\nwrite d/a 1", "rm d/a\nrm d", "d/ d/a=1"},
		{"removed with its content, synced", "mkdir d\nwrite d/a 1", "rm d/a\nrm d\nsync .", ""},
		{"moved out of a removed directory", "mkdir d\nwrite d/a 1", "mv d/a b\nrm d\nsync .", "b=1"},
		{"created again", "write a old", "rm a\nwrite a new\nsync a", "a=old"},
		{"created again, synced", "write a old", "rm a\nwrite a new\nsync a\nsync .", "a=new"},
	} {
		t.Run(c.name, func(t *testing.T) {
			// Each case has its own durable directory.
			dir := filepath.Join(p.Dir, strings.ReplaceAll(c.name, " ", "-"))
			must(t, os.Mkdir(dir, 0o755))
			syncDir(t, p.Dir)
			script(t, dir, c.before)
			must(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
				return errors.Join(err, syncPath(name))
			}))
			script(t, dir, c.after)
			seen := tree(t, dir)
			crash(t, p, Loss{})
			if left := tree(t, dir); left != c.left {
				t.Errorf("the power loss leaves %q of %q, want %q", left, seen, c.left)
			}
			platter := tree(t, filepath.Join(p.Backing, filepath.Base(dir)))
			if platter != c.left {
				t.Errorf("the platter has %q, want %q", platter, c.left)
			}
		})
	}
}

// TestKilledMount checks that a kill loses unsynced data, and that the platter can be mounted
// again.
func TestKilledMount(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "write a 1\nsync a\nsync .\nwrite a 2\nwrite b 3\nsync b")
	must(t, p.Close())
	again := startOn(t, p.Dir, p.Backing)
	if seen := tree(t, again.Dir); seen != "a=1" {
		t.Errorf("the next mount has %q", seen)
	}
}

func wantErrno(t *testing.T, what string, err error, want syscall.Errno) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// TestPowerOff checks that all operations fail without power, and that files that were open
// never work again.
func TestPowerOff(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "write a 1\nsync a\nsync .")
	f, err := os.OpenFile(filepath.Join(p.Dir, "a"), os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	must(t, p.PowerLoss(Loss{}))
	buf := make([]byte, 1)
	use := func(when string) {
		t.Helper()
		_, err = f.ReadAt(buf, 0)
		wantErrno(t, when+"read", err, unix.EIO)
		_, err = f.WriteAt(buf, 0)
		wantErrno(t, when+"write", err, unix.EIO)
		wantErrno(t, when+"sync", f.Sync(), unix.EIO)
	}
	use("off: ")
	_, err = os.ReadDir(p.Dir)
	wantErrno(t, "off: list", err, unix.EIO)
	_, err = os.Create(filepath.Join(p.Dir, "b"))
	wantErrno(t, "off: create", err, unix.EIO)
	must(t, p.PowerOn())
	use("on again: ")
	if seen := tree(t, p.Dir); seen != "a=1" {
		t.Errorf("the directory has %q", seen)
	}
}

// TestDurableWrites checks that writes with O_SYNC and O_DSYNC are durable without a sync,
// and that close and O_DIRECT make nothing durable.
func TestDurableWrites(t *testing.T) {
	p := mounted(t)
	for name, flags := range map[string]int{"sync": unix.O_SYNC, "dsync": unix.O_DSYNC, "direct": unix.O_DIRECT, "plain": 0} {
		must(t, os.WriteFile(filepath.Join(p.Dir, name), nil, 0o644))
		syncDir(t, p.Dir)
		fd, err := unix.Open(filepath.Join(p.Dir, name), unix.O_RDWR|flags, 0)
		must(t, err)
		page, err := unix.Mmap(-1, 0, blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		must(t, err)
		page[0] = 'x'
		if n, err := unix.Pwrite(fd, page, 0); n != blockSize {
			t.Fatalf("%s: wrote %d: %v", name, n, err)
		}
		must(t, unix.Munmap(page), unix.Close(fd))
	}
	crash(t, p, Loss{})
	for name, want := range map[string]int64{"sync": blockSize, "dsync": blockSize, "direct": 0, "plain": 0} {
		info, err := os.Stat(filepath.Join(p.Dir, name))
		must(t, err)
		if info.Size() != want {
			t.Errorf("%s has %d bytes after the power loss, want %d", name, info.Size(), want)
		}
	}
}

// TestFailedSync checks that a failed sync loses its data for good, although the kernel's
// cache still has it and the next sync succeeds.
func TestFailedSync(t *testing.T) {
	p := mounted(t)
	f, err := os.Create(filepath.Join(p.Dir, "a"))
	must(t, err)
	defer f.Close()
	// The kernel caches only writes of whole pages.
	old, now := bytes.Repeat([]byte("o"), blockSize), bytes.Repeat([]byte("n"), blockSize)
	_, err = f.WriteAt(old, 0)
	must(t, err, f.Sync(), syncPath(p.Dir), p.Fail(Failure{Op: OpSync, Pattern: "a", Count: 1}))
	_, err = f.WriteAt(now, 0)
	must(t, err)
	wantErrno(t, "the first sync", f.Sync(), unix.EIO)
	must(t, f.Sync())
	got := make([]byte, blockSize)
	check := func(when string, want []byte) {
		t.Helper()
		if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s, the file has %q..., %v", when, got[:1], err)
		}
	}
	check("in the cache", now)
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	check("without the cache", old)
	crash(t, p, Loss{})
	f, err = os.Open(f.Name())
	must(t, err)
	defer f.Close()
	check("after the power loss", old)
}

// TestFaults makes several kinds of operation fail for some files, and checks that only these
// operations fail.
func TestFaults(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "mkdir d\nwrite d/a 1\nwrite d/b 1\nsync d/a\nsync d\nsync .")
	a, b := filepath.Join(p.Dir, "d", "a"), filepath.Join(p.Dir, "d", "b")
	for _, c := range []struct {
		op  Op
		run func(name string) error
	}{
		{OpWrite, func(name string) error { return os.WriteFile(name, []byte("22"), 0o644) }},
		{OpSync, syncPath},
	} {
		must(t, p.Fail(Failure{Op: c.op, Pattern: "d/a"}))
		if err := c.run(b); err != nil {
			t.Errorf("%s of another file: %v", c.op, err)
		}
		wantErrno(t, string(c.op), c.run(a), unix.EIO)
		must(t, p.Heal())
		if err := c.run(a); err != nil {
			t.Errorf("%s after Heal: %v", c.op, err)
		}
	}
	must(t, p.Fail(Failure{Op: OpSyncDir, Pattern: "d", Skip: 1}))
	syncDir(t, filepath.Dir(a))
	wantErrno(t, "syncdir", syncPath(filepath.Dir(a)), unix.EIO)
	wantErrno(t, "syncdir", syncPath(filepath.Dir(a)), unix.EIO)
	if err := p.Fail(Failure{Op: "unknown"}); err == nil {
		t.Error("no error for an unknown operation")
	}
}

// TestFull checks that a full disk accepts exactly what fits.
func TestFull(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "write a 1234")
	must(t, p.Full(10))
	f, err := os.OpenFile(filepath.Join(p.Dir, "a"), os.O_RDWR|os.O_APPEND, 0)
	must(t, err)
	defer f.Close()
	n, err := f.Write(make([]byte, 16))
	if n != 10 || !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a write of 16 bytes with room for 10: %d, %v", n, err)
	}
	must(t, os.WriteFile(filepath.Join(p.Dir, "empty"), nil, 0o644))
	_, err = f.Write([]byte{1})
	wantErrno(t, "one more byte", err, unix.ENOSPC)
	must(t, f.Sync())
	must(t, f.Truncate(4))
	if n, err := f.Write(make([]byte, 10)); n != 10 {
		t.Errorf("a write after a truncation made room: %d, %v", n, err)
	}
	var s unix.Statfs_t
	must(t, unix.Statfs(p.Dir, &s))
	if s.Bavail != 0 {
		t.Errorf("%d blocks are free", s.Bavail)
	}
	must(t, os.Remove(f.Name()), p.Heal())
	must(t, os.WriteFile(filepath.Join(p.Dir, "b"), make([]byte, 100), 0o644))
}

// TestHang checks that a delayed sync continues when the fault ends, and fails when the power is
// cut.
func TestHang(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "write a 1\nsync .")
	lose := func() error { return p.PowerLoss(Loss{}) }
	for _, c := range []struct {
		name       string
		begin, end func() error
		want       error
	}{
		{"hang, heal", p.Hang, p.Heal, nil},
		{"hang, power loss", p.Hang, lose, unix.EIO},
		{"slow, power loss", func() error { return p.Slow(time.Hour) }, lose, unix.EIO},
		{"fast again", func() error { return errors.Join(p.Slow(time.Hour), p.Slow(0)) }, func() error { return nil }, nil},
	} {
		must(t, c.begin())
		done := make(chan error, 1)
		go func() { done <- syncPath(filepath.Join(p.Dir, "a")) }()
		if seen := tree(t, p.Dir); !strings.HasPrefix(seen, "a=") { // only syncs wait
			t.Errorf("the directory has %q", seen)
		}
		if c.want != nil {
			waiting(t, p)
		}
		must(t, c.end())
		if err := <-done; !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		must(t, p.Heal(), p.PowerOn())
	}
}

// TestSignal checks that a signal does not interrupt a sync.
func TestSignal(t *testing.T) {
	p := mounted(t)
	script(t, p.Dir, "write a 1")
	must(t, p.Hang())
	done := make(chan error, 1)
	thread := make(chan int, 1)
	f, err := os.Open(filepath.Join(p.Dir, "a"))
	must(t, err)
	defer f.Close()
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		thread <- unix.Gettid()
		done <- unix.Fsync(int(f.Fd())) // File.Sync would retry after a signal
	}()
	id := <-thread
	waiting(t, p)
	must(t, unix.Tgkill(os.Getpid(), id, unix.SIGURG), p.Heal())
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// waiting blocks until an operation is waiting for the disk.
func waiting(t *testing.T, p *Process) {
	t.Helper()
	for deadline := time.Now().Add(proctest.MaxWait); ; time.Sleep(time.Millisecond) {
		n, err := p.Waiting()
		must(t, err)
		if n > 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("no operation is waiting")
		}
	}
}

// TestCorruption checks that readers see flipped bits and cut files.
func TestCorruption(t *testing.T) {
	p := mounted(t)
	whole := strings.Repeat("0123456789abcdef", 1024)
	for i := range 3 {
		name := fmt.Sprintf("f-%d", i)
		script(t, p.Dir, "write "+name+" "+whole+"\nsync "+name+"\nsync .")
	}
	must(t, os.WriteFile(filepath.Join(p.Dir, "other"), []byte(whole), 0o644))
	flip, err := p.FlipBit("f-*", 7)
	must(t, err)
	text, err := os.ReadFile(filepath.Join(p.Dir, flip.Path))
	must(t, err)
	differs := 0
	for i := range text {
		if text[i] != whole[i] {
			differs++
			if int64(i) != flip.Offset || text[i]^whole[i] != 1<<flip.Bit {
				t.Errorf("byte %d differs, but the flip was %+v", i, flip)
			}
		}
	}
	if differs != 1 || len(text) != len(whole) {
		t.Errorf("%d bytes of %d differ", differs, len(text))
	}
	// The same seed flips the same bit, so the file is intact again. This works without power.
	must(t, p.PowerLoss(Loss{}))
	same, err := p.FlipBit("f-*", 7)
	must(t, err, p.PowerOn())
	text, err = os.ReadFile(filepath.Join(p.Dir, flip.Path))
	must(t, err)
	if same != flip || string(text) != whole {
		t.Errorf("the same seed selects %+v and then %+v", flip, same)
	}
	cut, err := p.TruncateFile("f-*", 8)
	must(t, err)
	info, err := os.Stat(filepath.Join(p.Dir, cut.Path))
	must(t, err)
	if info.Size() != cut.New || cut.New >= int64(len(whole)) {
		t.Errorf("%d bytes are left, but the cut was %+v", info.Size(), cut)
	}
	if _, err := p.FlipBit("other", 1); err == nil {
		t.Error("a bit of an unsynced file was flipped")
	}
	if _, err := p.FlipBit("f-9", 1); err == nil {
		t.Error("a bit of a missing file was flipped")
	}
}
