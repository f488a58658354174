// Package memfs is an in-memory vfs.FS with fault injection, for tests of the record log.
package memfs

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
)

// blockSize is the number of bytes that one bad sector makes unreadable.
const blockSize = 4096

// FS is a file system in memory. It can lose power, and its disk can be full, fail or
// damage files. FS is safe for concurrent use.
type FS struct {
	mu       sync.Mutex
	root     *memNode
	capacity int64 // limit on the size of all files; 0 means no limit
	used     int64

	writes, syncs   int64 // calls so far
	failWrite       int64 // number of the write that fails; 0 if none
	failSync        int64 // number of the sync that fails; 0 if none
	failErr         error
	dead            bool // Kill was called
	ignoreSync      bool
	onSync, onWrite func()
	onRead          func()
	failIf          func(op, name string) error
}

// memNode is a file or a directory.
type memNode struct {
	children map[string]*memNode // nil for a file
	ops      []memOp             // unsynced changes to children

	// Only files use these fields. The maps' keys are block numbers.
	data       []byte
	syncedSize int64
	old        map[int64][]byte // durable content of the blocks written since the last sync
	stuck      map[int64]bool   // blocks that a failed sync has lost: no later sync makes them durable
	unreadable map[int64]bool   // blocks whose reads fail until they are written again
}

// memOp is one change in a directory. A rename consists of two changes: it adds
// the new name and then removes the old name.
type memOp struct {
	name     string
	from, to *memNode // the entry before and after the change; nil if absent
	joined   bool     // a crash keeps or loses this change together with the previous change
	// For a rename between directories, twin is the other directory and twinName is the file's name
	// there.
	twin     *memNode
	twinName string
}

func New() *FS {
	return &FS{root: &memNode{children: map[string]*memNode{}}}
}

// SetCapacity limits the total size of all files. Zero means no limit.
func (m *FS) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// Used returns the total size of all files in bytes.
func (m *FS) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

// Syncs returns the number of calls to Sync and SyncDir.
func (m *FS) Syncs() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncs
}

// Writes returns the number of calls to WriteAt.
func (m *FS) Writes() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.writes
}

// FailSync makes the n-th Sync or SyncDir from now fail with err. Later syncs do
// not make the affected blocks durable, because Linux marks pages as clean after
// a failed write.
func (m *FS) FailSync(n int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failSync, m.failErr = m.syncs+n, err
}

// FailWrite makes the n-th WriteAt from now write only half of its bytes and fail with EIO.
func (m *FS) FailWrite(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failWrite, m.failErr = m.writes+n, unix.EIO
}

// FailIf sets a function that decides whether an operation fails. op is open, read, stat, list, mkdir,
// rename, remove, truncate, write or sync. Writes and syncs fail as with FailWrite and FailSync. The
// function must not use the file system.
func (m *FS) FailIf(f func(op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failIf = f
}

// faultLocked returns the error that FailIf's function has for an operation. Every operation must call it.
func (m *FS) faultLocked(op, name string) error {
	if m.failIf != nil {
		if err := m.failIf(op, name); err != nil {
			return &fs.PathError{Op: op, Path: name, Err: err}
		}
	}
	return nil
}

// OnSync sets a function that each Sync and SyncDir calls first. The function may use the file
// system, or block to make the disk hang.
func (m *FS) OnSync(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onSync = f
}

// OnWrite sets a function that each WriteAt calls first.
func (m *FS) OnWrite(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onWrite = f
}

// OnRead sets a function that each ReadAt calls first.
func (m *FS) OnRead(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onRead = f
}

// IgnoreSync sets whether Sync and SyncDir do nothing and report success.
func (m *FS) IgnoreSync(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ignoreSync = on
}

// Flip inverts one bit of a file, durably.
func (m *FS) Flip(name string, bit int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(name)
	if n == nil || n.children != nil || bit/8 >= int64(len(n.data)) {
		return fmt.Errorf("no bit %d in %s", bit, name)
	}
	n.data[bit/8] ^= 1 << (bit % 8)
	if old := n.old[bit/8/blockSize]; old != nil {
		old[bit/8%blockSize] ^= 1 << (bit % 8)
	}
	return nil
}

// BreakBlock makes reads of the 4 KiB block at a position fail with EIO until the block is written
// again, as a disk does with a bad sector.
func (m *FS) BreakBlock(name string, pos int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(name)
	if n.unreadable == nil {
		n.unreadable = map[int64]bool{}
	}
	n.unreadable[pos/blockSize] = true
}

// CrashClone returns a copy of the file system after a simulated power loss. If
// keep is false, the copy lacks all unsynced changes. Otherwise the seed
// decides: each unsynced 4 KiB block is kept, lost or torn at a sector, and each
// directory keeps a prefix of its changes.
func (m *FS) CrashClone(seed uint64, keep bool) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &crash{rng: rand.New(rand.NewPCG(seed, 7)), keep: keep, clones: map[*memNode]*memNode{}}
	clone := New()
	clone.capacity = m.capacity
	clone.root = c.clone(m.root)
	clone.used = clone.root.bytes()
	return clone
}

// Clone returns a copy in which all changes are durable. It simulates a process
// restart without a power loss.
func (m *FS) Clone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	clone := New()
	clone.capacity, clone.used = m.capacity, m.used
	clone.root = m.root.copy()
	return clone
}

// Kill makes all later opens, reads and changes fail, so a test can close a log without changing
// files.
func (m *FS) Kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead = true
}

// Revive undoes Kill. Unsynced writes stay visible but not durable, as after a
// process restart.
func (m *FS) Revive() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead = false
}

// Files returns the names of all files, with their sizes.
func (m *FS) Files() map[string]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := map[string]int64{}
	var walk func(dir string, n *memNode)
	walk = func(dir string, n *memNode) {
		for name, child := range n.children {
			if child.children != nil {
				walk(path.Join(dir, name), child)
			} else {
				files[path.Join(dir, name)] = int64(len(child.data))
			}
		}
	}
	walk("/", m.root)
	return files
}

func (n *memNode) copy() *memNode {
	c := &memNode{}
	if n.children == nil {
		c.data, c.unreadable = append([]byte(nil), n.data...), maps.Clone(n.unreadable)
		c.syncedSize = int64(len(c.data))
		return c
	}
	c.children = map[string]*memNode{}
	for name, child := range n.children {
		c.children[name] = child.copy()
	}
	return c
}

func (n *memNode) bytes() int64 {
	total := int64(len(n.data))
	for _, child := range n.children {
		total += child.bytes()
	}
	return total
}

type crash struct {
	rng    *rand.Rand
	keep   bool
	clones map[*memNode]*memNode
}

func (c *crash) clone(n *memNode) *memNode {
	if done := c.clones[n]; done != nil {
		return done
	}
	clone := &memNode{}
	c.clones[n] = clone
	if n.children == nil {
		c.cloneFile(n, clone)
		return clone
	}
	// Undo the changes that are lost, newest first.
	state := maps.Clone(n.children)
	kept := 0
	if c.keep {
		for kept = c.rng.IntN(len(n.ops) + 1); kept < len(n.ops) && n.ops[kept].joined; {
			kept++
		}
	}
	for i := len(n.ops) - 1; i >= kept; i-- {
		set(state, n.ops[i].name, n.ops[i].from)
	}
	clone.children = map[string]*memNode{}
	names := slices.Sorted(maps.Keys(state)) // so that the same seed gives the same result
	for _, name := range names {
		clone.children[name] = c.clone(state[name])
	}
	return clone
}

func (c *crash) cloneFile(n, clone *memNode) {
	size := int64(len(n.data))
	if size != n.syncedSize && (!c.keep || c.rng.IntN(2) == 0) {
		size = n.syncedSize
	}
	clone.data, clone.unreadable = make([]byte, size), maps.Clone(n.unreadable)
	clone.syncedSize = size
	copy(clone.data, n.data)
	blocks := max(int64(len(n.data)), size)/blockSize + 1
	if len(n.old) == 0 {
		return
	}
	for b := range blocks {
		old, dirty := n.old[b]
		if !dirty || b*blockSize >= size {
			continue
		}
		lost := blockSize // bytes at the end of the block that keep their old content
		if c.keep {
			switch c.rng.IntN(4) {
			case 0, 1:
				lost = 0
			case 2:
				lost = c.rng.IntN(8) * 512
			}
		}
		block := clone.data[b*blockSize : min(size, (b+1)*blockSize)]
		for i := blockSize - lost; i < len(block); i++ {
			block[i] = 0
			if i < len(old) {
				block[i] = old[i]
			}
		}
	}
}

func set(children map[string]*memNode, name string, n *memNode) {
	if n == nil {
		delete(children, name)
	} else {
		children[name] = n
	}
}

func (m *FS) find(name string) *memNode {
	n := m.root
	for part := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		if n == nil || n.children == nil {
			return nil
		}
		n = n.children[part]
	}
	return n
}

func (m *FS) change(dir *memNode, name string, to *memNode) {
	dir.ops = append(dir.ops, memOp{name: name, from: dir.children[name], to: to})
	set(dir.children, name, to)
}

func notExist(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

func (m *FS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("open", name); err != nil {
		return nil, err
	}
	if m.dead {
		return nil, unix.EIO
	}
	n := m.find(name)
	if n == nil {
		dir := m.find(path.Dir(name))
		if mode&vfs.Create == 0 || dir == nil || dir.children == nil {
			return nil, notExist("open", name)
		}
		n = &memNode{}
		m.change(dir, path.Base(name), n)
	}
	if n.children != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: unix.EISDIR}
	}
	return &memFile{m, n, mode, name}, nil
}

func (m *FS) List(name string) ([]vfs.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("list", name); err != nil {
		return nil, err
	}
	dir := m.find(name)
	if dir == nil || dir.children == nil {
		return nil, notExist("list", name)
	}
	entries := make([]vfs.Entry, 0, len(dir.children))
	for name, n := range dir.children {
		entries = append(entries, vfs.Entry{Name: name, Dir: n.children != nil, Size: int64(len(n.data))})
	}
	return entries, nil
}

func (m *FS) Stat(name string) (vfs.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("stat", name); err != nil {
		return vfs.Entry{}, err
	}
	n := m.find(name)
	if n == nil {
		return vfs.Entry{}, notExist("stat", name)
	}
	return vfs.Entry{Name: path.Base(name), Dir: n.children != nil, Size: int64(len(n.data))}, nil
}

func (m *FS) Mkdir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("mkdir", name); err != nil {
		return err
	}
	if m.dead {
		return unix.EIO
	}
	if m.find(name) != nil {
		return nil
	}
	dir := m.find(path.Dir(name))
	if dir == nil || dir.children == nil {
		return notExist("mkdir", name)
	}
	if m.fullLocked() {
		return unix.ENOSPC
	}
	m.change(dir, path.Base(name), &memNode{children: map[string]*memNode{}})
	return nil
}

func (m *FS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("rename", from); err != nil {
		return err
	}
	if m.dead {
		return unix.EIO
	}
	n, fromDir, toDir := m.find(from), m.find(path.Dir(from)), m.find(path.Dir(to))
	if n == nil || toDir == nil || toDir.children == nil {
		return notExist("rename", from)
	}
	if fromDir != toDir && m.fullLocked() {
		return unix.ENOSPC
	}
	if old := toDir.children[path.Base(to)]; old != nil && old != n {
		m.used -= old.bytes()
	}
	m.change(toDir, path.Base(to), n)
	m.change(fromDir, path.Base(from), nil)
	if fromDir == toDir {
		toDir.ops[len(toDir.ops)-1].joined = true
	} else {
		toOp, fromOp := &toDir.ops[len(toDir.ops)-1], &fromDir.ops[len(fromDir.ops)-1]
		toOp.twin, toOp.twinName = fromDir, path.Base(from)
		fromOp.twin, fromOp.twinName = toDir, path.Base(to)
	}
	return nil
}

func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("remove", name); err != nil {
		return err
	}
	if m.dead {
		return unix.EIO
	}
	n := m.find(name)
	if n == nil {
		return notExist("remove", name)
	}
	if len(n.children) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: unix.ENOTEMPTY}
	}
	m.used -= int64(len(n.data))
	m.change(m.find(path.Dir(name)), path.Base(name), nil)
	return nil
}

func (m *FS) fullLocked() bool { return m.capacity > 0 && m.used >= m.capacity }

// countSync counts a Sync or SyncDir. It returns whether to skip the sync, and
// any injected error.
func (m *FS) countSync(name string) (skip bool, err error) {
	if m.dead {
		return true, unix.EIO
	}
	m.syncs++
	if m.failSync == m.syncs {
		return true, m.failErr
	}
	return m.ignoreSync, m.faultLocked("sync", name)
}

// call runs a hook without the lock, so that the hook can use the file system.
func (m *FS) call(hook *func()) {
	m.mu.Lock()
	f := *hook
	m.mu.Unlock()
	if f != nil {
		f()
	}
}

func (m *FS) SyncDir(name string) error {
	m.call(&m.onSync)
	m.mu.Lock()
	defer m.mu.Unlock()
	if skip, err := m.countSync(name); skip || err != nil {
		return err
	}
	dir := m.find(name)
	if dir == nil || dir.children == nil {
		return notExist("sync", name)
	}
	// A rename between directories becomes durable in both at once.
	for _, op := range dir.ops {
		if op.twin == nil {
			continue
		}
		for i, other := range op.twin.ops {
			if other.twin == dir && other.name == op.twinName && other.twinName == op.name {
				op.twin.ops = append(op.twin.ops[:i:i], op.twin.ops[i+1:]...)
				break
			}
		}
	}
	dir.ops = nil
	return nil
}

func (m *FS) Free(dir string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("stat", dir); err != nil {
		return 0, err
	}
	if m.capacity == 0 {
		return 1 << 50, nil
	}
	return max(m.capacity-m.used, 0), nil
}

type memFile struct {
	fs   *FS
	node *memNode
	mode vfs.Mode
	name string // at the time of Open
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.fs.call(&f.fs.onRead)
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.fs.faultLocked("read", f.name); err != nil {
		return 0, err
	}
	if f.fs.dead {
		return 0, unix.EIO
	}
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	for at := off; at < min(off+int64(len(p)), int64(len(f.node.data))); at = (at/blockSize + 1) * blockSize {
		if f.node.unreadable[at/blockSize] {
			return copy(p, f.node.data[off:max(off, at/blockSize*blockSize)]), unix.EIO
		}
	}
	n := copy(p, f.node.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// remember keeps the durable content of the blocks in [from, to), which are about to change.
func (n *memNode) remember(from, to int64) {
	if n.old == nil {
		n.old = map[int64][]byte{}
	}
	for b := from / blockSize; b*blockSize < to; b++ {
		if _, known := n.old[b]; known {
			continue
		}
		var before []byte
		if b*blockSize < int64(len(n.data)) {
			before = append(before, n.data[b*blockSize:min(int64(len(n.data)), (b+1)*blockSize)]...)
		}
		n.old[b] = before
	}
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	m, n := f.fs, f.node
	m.call(&m.onWrite)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dead {
		return 0, unix.EIO
	}
	if f.mode&(vfs.Write|vfs.Create) == 0 {
		return 0, unix.EBADF
	}
	failed := m.faultLocked("write", f.name)
	m.writes++
	if m.failWrite == m.writes {
		failed = m.failErr
	}
	if failed != nil {
		p = p[:len(p)/2]
	}
	end := off + int64(len(p))
	if grow := end - int64(len(n.data)); grow > 0 && failed == nil && m.capacity > 0 && m.used+grow > m.capacity {
		fits := max(0, int64(len(p))-(m.used+grow-m.capacity))
		p, failed = p[:fits], unix.ENOSPC
		end = off + fits
	}
	n.remember(off, end)
	if grow := end - int64(len(n.data)); grow > 0 && len(p) > 0 {
		n.data = append(n.data, make([]byte, grow)...)
		m.used += grow
	}
	copy(n.data[min(off, int64(len(n.data))):], p)
	for b := (off + blockSize - 1) / blockSize; (b+1)*blockSize <= end; b++ {
		delete(n.unreadable, b)
	}
	return len(p), failed
}

func (f *memFile) Truncate(size int64) error {
	m, n := f.fs, f.node
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.faultLocked("truncate", f.name); err != nil {
		return err
	}
	if m.dead {
		return unix.EIO
	}
	old := int64(len(n.data))
	if size > 0 && m.fullLocked() {
		return unix.ENOSPC // copy-on-write file systems need a free block to truncate
	}
	n.remember(min(old, size), max(old, size))
	if size < old {
		n.data = n.data[:size:size]
	} else {
		n.data = append(n.data, make([]byte, size-old)...)
	}
	m.used += size - old
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.fs.faultLocked("stat", f.name); err != nil {
		return 0, err
	}
	return int64(len(f.node.data)), nil
}

func (f *memFile) Sync() error {
	f.fs.call(&f.fs.onSync)
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	skip, err := f.fs.countSync(f.name)
	n := f.node
	if err != nil && !f.fs.dead {
		for b := range n.old {
			if n.stuck == nil {
				n.stuck = map[int64]bool{}
			}
			n.stuck[b] = true
		}
	}
	if skip || err != nil {
		return err
	}
	n.syncedSize = int64(len(n.data))
	for b := range n.old {
		if !n.stuck[b] {
			delete(n.old, b)
		}
	}
	return nil
}

func (f *memFile) DropCache()   {}
func (f *memFile) Close() error { return nil }
