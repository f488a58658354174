package powerfs

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// maxWrite is the maximum size of a write request of the kernel in bytes.
const maxWrite = 1 << 20

// Mount is a file system that this process serves. Any goroutine may call its methods.
type Mount struct {
	dir    string
	disk   *disk
	server *fuse.Server
	served chan struct{}  // closed when the mount is gone
	behind sync.WaitGroup // goroutines of invalidate
}

// Loss describes what a power loss leaves.
type Loss struct {
	// Torn lets a random part of the unsynced data survive. Seed selects that part. Without Torn, all
	// unsynced data is lost.
	Torn bool
	Seed uint64
}

// New mounts a file system on a directory. backing is its platter. Both must exist. The error
// matches ErrUnavailable if FUSE can't be used here.
func New(mountPoint, backing string) (*Mount, error) {
	if err := Available(); err != nil {
		return nil, err
	}
	backing, err := filepath.Abs(backing)
	if err != nil {
		return nil, err
	}
	d, err := newDisk(backing)
	if err != nil {
		return nil, fmt.Errorf("backing directory: %w", err)
	}
	m := &Mount{dir: mountPoint, disk: d, served: make(chan struct{})}
	m.server, err = fuse.NewServer(newServer(d), mountPoint, &fuse.MountOptions{
		FsName: "powerfs", Name: "powerfs", DirectMountStrict: true, AllowOther: true,
		MaxWrite: maxWrite, ExplicitDataCacheControl: true, DisableReadDirPlus: true, DisableXAttrs: true,
		Logger: log.New(io.Discard, "", 0), // otherwise go-fuse logs each interrupted request
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("mounting %s: %w", mountPoint, err), d.close())
	}
	go func() {
		defer close(m.served)
		m.server.Serve()
	}()
	if err := m.server.WaitMount(); err != nil {
		return nil, errors.Join(fmt.Errorf("mounting %s: %w", mountPoint, err), m.Close())
	}
	return m, nil
}

// ErrUnavailable matches errors of New and Start if FUSE can't be used. Tests are then
// skipped.
var ErrUnavailable = errors.New("no FUSE")

// Available returns an error if file systems can't be mounted here.
func Available() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: only root can mount", ErrUnavailable)
	}
	f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return f.Close()
}

// Close makes everything durable, as a shutdown does, and unmounts the file system even if
// files are open.
func (m *Mount) Close() error {
	_ = m.Heal() // waiting operations would block the unmount
	err := syscall.Unmount(m.dir, syscall.MNT_DETACH)
	if err != nil {
		return fmt.Errorf("unmounting %s: %w", m.dir, err)
	}
	<-m.served
	m.behind.Wait()
	return m.disk.close()
}

func (m *Mount) openFiles() []string {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	var paths []string
	for _, h := range m.disk.open {
		paths = append(paths, h.node.path())
	}
	return paths
}

// Gone returns a channel that is closed once the file system is unmounted and has no open files.
func (m *Mount) Gone() <-chan struct{} { return m.served }

// PowerLoss drops the unsynced data, or a random part of it with loss.Torn. All operations then fail
// with EIO until PowerOn.
func (m *Mount) PowerLoss(loss Loss) error {
	known, err := m.disk.lose(loss)
	m.disk.faults.set(func() {}) // wake waiting operations, so that they fail
	m.invalidate(known...)
	return err
}

// PowerOn lets operations succeed again, except on files that were open at the power loss.
func (m *Mount) PowerOn() error {
	m.disk.powerOn()
	return nil
}

// Slow delays each operation of the scope. A delay of 0 ends this fault.
func (m *Mount) Slow(scope Scope, delay time.Duration) error {
	if scope != Syncs && scope != All {
		return fmt.Errorf("there is no scope %q", scope)
	}
	if delay <= 0 {
		scope = ""
	}
	m.disk.faults.set(func() { m.disk.faults.slow, m.disk.faults.delay = scope, delay })
	return nil
}

// Hang blocks operations of the scope until Unhang, Heal or a power loss.
func (m *Mount) Hang(scope Scope) error {
	if scope != Syncs && scope != All {
		return fmt.Errorf("there is no scope %q", scope)
	}
	m.disk.faults.set(func() { m.disk.faults.hang = scope })
	return nil
}

// Unhang lets blocked operations continue.
func (m *Mount) Unhang() error {
	m.disk.faults.set(func() { m.disk.faults.hang = "" })
	return nil
}

// Full lets all files together grow by left bytes and no more. A negative number removes the limit.
// A write that does not fit is cut short, and the next write fails with ENOSPC.
func (m *Mount) Full(left int64) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.room = -1
	if left >= 0 {
		m.disk.room = m.disk.used + left
	}
	return nil
}

// Lie makes syncs do nothing and report success.
func (m *Mount) Lie(on bool) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.lies = on
	return nil
}

// Fail makes operations fail. A sync that fails loses the data that it should have written. A
// write that fails writes half of its data.
func (m *Mount) Fail(f Failure) error {
	if f.Errno == 0 {
		f.Errno = syscall.EIO
	}
	if err := f.validate(); err != nil {
		return err
	}
	m.disk.faults.set(func() { m.disk.faults.failures = append(m.disk.faults.failures, &f) })
	if f.Op == OpRead {
		m.dropCaches() // otherwise the kernel would answer reads from its cache
	}
	return nil
}

// Heal ends Slow, Hang, Full, Lie and Fail.
func (m *Mount) Heal() error {
	m.disk.mu.Lock()
	m.disk.room, m.disk.lies = -1, false
	m.disk.mu.Unlock()
	m.disk.faults.set(func() { m.disk.faults.hang, m.disk.faults.slow, m.disk.faults.failures = "", "", nil })
	return nil
}

// FlipBit inverts a bit on the platter, and makes it visible to readers. seed selects the bit
// and the file, whose path must match pattern (see Failure).
func (m *Mount) FlipBit(pattern string, seed uint64) (Flip, error) {
	if _, err := path.Match(pattern, ""); err != nil {
		return Flip{}, fmt.Errorf("pattern %q: %w", pattern, err)
	}
	m.disk.mu.Lock()
	flip, id, err := m.disk.flip(pattern, seed)
	m.disk.mu.Unlock()
	if err == nil {
		m.invalidate(id)
	}
	return flip, err
}

// CutFile shortens a file on the platter. It selects the file like FlipBit.
func (m *Mount) CutFile(pattern string, seed uint64) (Cut, error) {
	if _, err := path.Match(pattern, ""); err != nil {
		return Cut{}, fmt.Errorf("pattern %q: %w", pattern, err)
	}
	m.disk.mu.Lock()
	cut, id, err := m.disk.cut(pattern, seed)
	m.disk.mu.Unlock()
	if err == nil {
		m.invalidate(id)
	}
	return cut, err
}

func (m *Mount) Stats() (Stats, error) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	return m.disk.count(), nil
}

func (m *Mount) dropCaches() {
	m.disk.mu.Lock()
	ids := m.disk.knownIDs()
	m.disk.mu.Unlock()
	m.invalidate(ids...)
}

// invalidate removes files from the kernel's cache. The kernel first waits for pending reads of the
// files, so if reads hang, invalidate returns at once and finishes in the background.
func (m *Mount) invalidate(ids ...uint64) {
	done := make(chan struct{})
	m.behind.Go(func() {
		defer close(done)
		for _, id := range ids {
			_ = m.server.InodeNotify(id, 0, 0) // fails if nothing is cached
		}
	})
	if !m.disk.faults.hangs(OpRead) {
		<-done
	}
}
