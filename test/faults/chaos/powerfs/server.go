package powerfs

import (
	"errors"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// server handles the requests of the kernel. It applies the faults, checks names and types,
// and calls the disk.
//
// The kernel must not cache names, because a power loss can change them all. It may cache the
// content of files. If a fault changes a file, Mount invalidates the cached content.
type server struct {
	fuse.RawFileSystem // returns ENOSYS for all other requests
	disk               *disk
}

func newServer(d *disk) *server {
	return &server{RawFileSystem: fuse.NewDefaultRawFileSystem(), disk: d}
}

func (s *server) String() string { return "powerfs" }

func status(err error) fuse.Status {
	var errno syscall.Errno
	switch {
	case err == nil:
		return fuse.OK
	case errors.As(err, &errno):
		return fuse.Status(errno)
	}
	return fuse.EIO
}

// enter locks the disk and returns a node that the kernel knows. After an error, the disk is not
// locked.
func (s *server) enter(id uint64) (*node, error) {
	d := s.disk
	d.mu.Lock()
	n, err := d.known[id], error(nil)
	if !d.on {
		err = syscall.EIO
	} else if n == nil {
		err = syscall.ESTALE // the kernel looks the name up again
	}
	if err != nil {
		d.mu.Unlock()
	}
	return n, err
}

// enterName calls enter for a directory, and checks a name in it.
func (s *server) enterName(id uint64, name string) (*node, error) {
	dir, err := s.enter(id)
	if err != nil {
		return nil, err
	}
	err = checkName(dir, name)
	if err != nil {
		s.disk.mu.Unlock()
	}
	return dir, err
}

func checkName(dir *node, name string) error {
	switch {
	case !dir.isDir():
		return syscall.ENOTDIR
	case dir.id == rootID && name == looseDir:
		return syscall.EPERM // the name is taken by a directory of powerfs
	}
	return nil
}

// enterHandle calls enter for an open file or directory. It returns EIO if the handle was opened
// before a power loss.
func (s *server) enterHandle(id, fh uint64) (*handle, error) {
	_, err := s.enter(id)
	if err == syscall.ESTALE {
		return nil, syscall.EIO
	}
	if err != nil {
		return nil, err
	}
	h := s.disk.open[fh]
	if h == nil {
		s.disk.mu.Unlock()
		return nil, syscall.EIO
	}
	return h, nil
}

// enterSync waits while the disk is slow or hangs, and then calls enterHandle.
func (s *server) enterSync(id, fh uint64) (*handle, error) {
	s.disk.faults.wait(func() bool {
		s.disk.mu.Lock()
		defer s.disk.mu.Unlock()
		return s.disk.open[fh] == nil // a power loss removes all handles
	})
	return s.enterHandle(id, fh)
}

// opened adds a handle for a node and returns its number.
func (s *server) opened(n *node, flags uint32) uint64 {
	d := s.disk
	d.nextFH++
	d.open[d.nextFH] = &handle{node: n, flags: flags}
	n.opens++
	return d.nextFH
}

func (s *server) closed(fh uint64) {
	d := s.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.open[fh]; h != nil { // nil if the handle was opened before a power loss
		delete(d.open, fh)
		h.node.opens--
		d.release(h.node)
	}
}

func (n *node) attr(out *fuse.Attr) {
	out.Ino, out.Mode, out.Nlink = n.id, n.mode, 1
	out.Blksize = blockSize
	if n.isDir() {
		out.Nlink = 2
	}
	out.Size = uint64(n.content.size)
	out.Blocks = (out.Size + sectorSize - 1) / sectorSize
	out.SetTimes(&n.mtime, &n.mtime, &n.mtime)
}

// entry fills the answer for a lookup. The kernel knows the node from now on.
func (s *server) entry(n *node, out *fuse.EntryOut) {
	n.lookups++
	s.disk.known[n.id] = n
	out.NodeId, out.Generation = n.id, 1
	n.attr(&out.Attr)
}

func (s *server) Lookup(_ <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	dir, err := s.enterName(in.NodeId, name)
	if err != nil {
		return status(err)
	}
	defer s.disk.mu.Unlock()
	n := dir.children[name]
	if n == nil {
		return fuse.ENOENT
	}
	s.entry(n, out)
	return fuse.OK
}

func (s *server) Forget(id, count uint64) {
	d := s.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.known[id]
	if n == nil || id == rootID {
		return // the node is the root, or from before a power loss
	}
	if n.lookups -= min(count, n.lookups); n.lookups == 0 {
		delete(d.known, id)
		d.release(n)
	}
}

func (s *server) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, err := s.enter(in.NodeId)
	if err != nil {
		return status(err)
	}
	defer s.disk.mu.Unlock()
	n.attr(&out.Attr)
	return fuse.OK
}

func (s *server) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, err := s.enter(in.NodeId)
	if err != nil {
		return status(err)
	}
	defer s.disk.mu.Unlock()
	if size, ok := in.GetSize(); ok {
		if errno := s.disk.truncate(n, int64(size)); errno != 0 {
			return fuse.Status(errno)
		}
	}
	if mode, ok := in.GetMode(); ok {
		n.mode = n.mode&syscall.S_IFMT | mode
		if err := s.disk.platter.chmod(n); err != nil {
			return status(err)
		}
	}
	if mtime, ok := in.GetMTime(); ok {
		n.mtime = mtime
	}
	n.attr(&out.Attr)
	return fuse.OK
}

func (s *server) StatFs(_ <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	if _, err := s.enter(in.NodeId); err != nil {
		return status(err)
	}
	defer s.disk.mu.Unlock()
	var host syscall.Statfs_t
	if err := syscall.Statfs(s.disk.platter.root, &host); err != nil {
		return status(err)
	}
	out.FromStatfsT(&host)
	out.Blocks = out.Blocks * uint64(out.Frsize) / blockSize
	out.Bfree = out.Bfree * uint64(out.Frsize) / blockSize
	out.Bavail = out.Bavail * uint64(out.Frsize) / blockSize
	out.Bsize, out.Frsize = blockSize, blockSize
	if s.disk.room >= 0 {
		out.Bavail = min(out.Bavail, uint64(max(0, s.disk.room-s.disk.used))/blockSize)
		out.Bfree = out.Bavail
		out.Blocks = min(out.Blocks, uint64(s.disk.room)/blockSize)
	}
	return fuse.OK
}

func (s *server) OnUnmount() {
	// After the unmount, no program needs the operations that still wait.
	s.disk.faults.set(func() { s.disk.faults.hang = false })
}
