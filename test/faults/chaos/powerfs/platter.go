package powerfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// looseDir is a directory in the backing directory. It has files and directories by their
// node ids: a hard link to each file, so that the file survives the removal of its names, and
// the directories that are not durable yet. It is not part of the platter, and is created
// again at each start and power loss.
const looseDir = ".powerfs"

// platter is the backing directory.
type platter struct{ root string }

func (p platter) looseRoot() string { return filepath.Join(p.root, looseDir) }

func (p platter) loose(n *node) string {
	return filepath.Join(p.looseRoot(), strconv.FormatUint(n.id, 10))
}

// path returns the path of a directory on the host.
func (p platter) path(n *node) string {
	switch {
	case n.id == rootID:
		return p.root
	case n.home.dir == nil:
		return p.loose(n)
	}
	return filepath.Join(p.path(n.home.dir), n.home.name)
}

// create creates the file or directory of a new node in looseDir.
func (p platter) create(n *node) error {
	perm := fs.FileMode(n.mode & 0o777)
	if n.isDir() {
		return os.Mkdir(p.loose(n), perm|0o700)
	}
	f, err := os.OpenFile(p.loose(n), os.O_CREATE|os.O_EXCL|os.O_WRONLY, perm|0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

func (p platter) open(n *node) (*os.File, error) { return os.OpenFile(p.loose(n), os.O_RDWR, 0) }

// chmod sets the node's mode on the host, durably.
func (p platter) chmod(n *node) error {
	at := p.path(n)
	if !n.isDir() {
		at = p.loose(n)
	}
	return os.Chmod(at, fs.FileMode(n.mode&0o777))
}

// remove deletes the file or directory of a node that has no name.
func (p platter) remove(n *node) error { return os.Remove(p.loose(n)) }

// set points a name on the platter to n. A nil n removes the name.
func (p platter) set(dir *node, name string, n *node) error {
	old := dir.durable[name]
	if old == n {
		return nil
	}
	at := filepath.Join(p.path(dir), name)
	if old != nil {
		old.homes--
		delete(dir.durable, name)
		switch {
		case old.isDir():
			old.home = place{}
			if err := os.Rename(at, p.loose(old)); err != nil {
				return err
			}
		case n == nil || n.isDir():
			if err := os.Remove(at); err != nil {
				return err
			}
		}
	}
	if n == nil {
		return nil
	}
	if n.isDir() {
		from := p.path(n)
		if n.home.dir != nil { // a directory has only one name
			delete(n.home.dir.durable, n.home.name)
			n.homes--
		}
		n.home = place{dir, name}
		if err := os.Rename(from, at); err != nil {
			return err
		}
	} else {
		tmp := p.loose(n) + ".new"
		if err := errors.Join(os.Link(p.loose(n), tmp), os.Rename(tmp, at)); err != nil {
			return err
		}
	}
	dir.durable[name] = n
	n.homes++
	return nil
}

// clear empties looseDir.
func (p platter) clear() error {
	if err := os.RemoveAll(p.looseRoot()); err != nil {
		return err
	}
	return os.Mkdir(p.looseRoot(), 0o700)
}

// load creates the nodes for everything on the platter. newNode returns a node with an id.
func (p platter) load(root *node, newNode func(mode uint32) *node) error {
	linked := map[uint64]*node{} // files with more than one name, by host inode
	var walk func(dir *node) error
	walk = func(dir *node) error {
		entries, err := os.ReadDir(p.path(dir))
		if err != nil {
			return err
		}
		for _, e := range entries {
			if dir == root && e.Name() == looseDir {
				continue
			}
			at := filepath.Join(p.path(dir), e.Name())
			var st syscall.Stat_t
			if err := syscall.Lstat(at, &st); err != nil {
				return &fs.PathError{Op: "lstat", Path: at, Err: err}
			}
			n := linked[st.Ino]
			if n == nil {
				n = newNode(st.Mode)
				n.mtime = time.Unix(st.Mtim.Unix())
				switch st.Mode & syscall.S_IFMT {
				case syscall.S_IFDIR:
					n.home = place{dir, e.Name()}
				case syscall.S_IFREG:
					n.content = content{size: st.Size, synced: st.Size, floor: st.Size}
					linked[st.Ino] = n
					if err := os.Link(at, p.loose(n)); err != nil {
						return err
					}
				default:
					return fmt.Errorf("%s is neither a file nor a directory", at)
				}
			}
			dir.children[e.Name()], dir.durable[e.Name()] = n, n
			n.parent, n.name = dir, e.Name()
			n.names++
			n.homes++
			if n.isDir() {
				if err := walk(n); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return walk(root)
}
