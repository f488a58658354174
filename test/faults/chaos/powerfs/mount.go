package powerfs

import (
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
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
	served chan struct{} // closed when the mount is gone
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
		return nil, fmt.Errorf("mounting %s: %w", mountPoint, err)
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

// Close unmounts the file system, and waits until no file is open. Unsynced data is lost.
func (m *Mount) Close() error {
	m.Heal() // waiting operations would block the unmount
	err := syscall.Unmount(m.dir, syscall.MNT_DETACH)
	if err != nil {
		return fmt.Errorf("unmounting %s: %w", m.dir, err)
	}
	<-m.served
	return nil
}

// PowerLoss drops the unsynced data, or a random part of it with loss.Torn. All operations then fail
// with EIO until PowerOn.
func (m *Mount) PowerLoss(loss Loss) error {
	known, err := m.disk.lose(loss)
	m.disk.faults.set(func() {}) // wake waiting operations, so that they fail
	m.invalidate(known...)
	return err
}

// PowerOn lets operations succeed again, except on files that were open at the power loss.
func (m *Mount) PowerOn() {
	m.disk.powerOn()
}

// Slow delays each sync of a file or directory. A delay of 0 ends this fault.
func (m *Mount) Slow(delay time.Duration) {
	m.disk.faults.set(func() { m.disk.faults.delay = delay })
}

// Hang blocks each sync of a file or directory until Heal or a power loss.
func (m *Mount) Hang() {
	m.disk.faults.set(func() { m.disk.faults.hang = true })
}

// Full lets all files together grow by left bytes and no more.
// A write that does not fit is cut short, and the next write fails with ENOSPC.
func (m *Mount) Full(left int64) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.room = m.disk.used + left
}

// Resize is like Full, but limits the total size of all files.
func (m *Mount) Resize(bytes int64) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.room = bytes
}

// Lie makes syncs do nothing and report success.
func (m *Mount) Lie(on bool) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.lies = on
}

// Fail makes operations fail. A sync that fails loses the data that it should have written. A
// write that fails writes half of its data. For reads, Fail empties the kernel's cache.
func (m *Mount) Fail(f Failure) error {
	if err := f.validate(); err != nil {
		return err
	}
	m.disk.faults.set(func() { m.disk.faults.failures = append(m.disk.faults.failures, &f) })
	if f.Op == OpRead {
		m.disk.mu.Lock()
		known := slices.Collect(maps.Keys(m.disk.known))
		m.disk.mu.Unlock()
		m.invalidate(known...)
	}
	return nil
}

// Heal ends Slow, Hang, Full, Lie and Fail.
func (m *Mount) Heal() {
	m.disk.mu.Lock()
	m.disk.room, m.disk.lies = -1, false
	m.disk.mu.Unlock()
	m.disk.faults.set(func() { m.disk.faults.hang, m.disk.faults.delay, m.disk.faults.failures = false, 0, nil })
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

// TruncateFile shortens a file on the platter. It selects the file like FlipBit.
func (m *Mount) TruncateFile(pattern string, seed uint64) (Cut, error) {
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

// Waiting returns the number of syncs that wait, because the disk is slow or hangs.
func (m *Mount) Waiting() int {
	m.disk.faults.mu.Lock()
	defer m.disk.faults.mu.Unlock()
	return m.disk.faults.waiting
}

// invalidate removes files from the kernel's cache. The caller must not hold the disk's lock,
// because the kernel first waits for pending reads of the files.
func (m *Mount) invalidate(ids ...uint64) {
	for _, id := range ids {
		_ = m.server.InodeNotify(id, 0, 0) // fails if nothing is cached
	}
}
