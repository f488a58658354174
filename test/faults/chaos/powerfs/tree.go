package powerfs

import (
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

// node is a file or a directory.
type node struct {
	id    uint64 // never reused, not even after a power loss
	mode  uint32 // including the file type
	mtime time.Time

	// The current or last place of the node, for patterns and "..".
	parent *node
	name   string

	// For files.
	content content
	backing *os.File // nil if no program has the file open

	// For directories.
	children map[string]*node // as programs see them; nil for a file
	durable  map[string]*node // on the platter
	ops      []*dirOp         // the changes from durable to children

	home place // a directory's place on the platter; zero if it has none

	// Numbers of references to the node. When all are 0, the node is deleted.
	names, homes, mentions, opens int // in children, durable, ops and handles
	lookups                       uint64
}

// place is a name in a directory.
type place struct {
	dir  *node
	name string
}

// dirOp is a change of one name in a directory that is not durable yet.
type dirOp struct {
	dir    *node
	name   string
	to     *node  // the node that has the name afterwards; nil: none
	joined bool   // happens together with the previous op, as the second half of a rename
	twin   *dirOp // the other half of a rename to another directory
}

func (n *node) isDir() bool { return n.children != nil }

// path returns the path below the mount point, "" for the root.
func (n *node) path() string {
	var parts []string
	for ; n != nil && n.parent != nil; n = n.parent {
		parts = append(parts, n.name)
	}
	slices.Reverse(parts)
	return strings.Join(parts, "/")
}

// change points a name in a directory to a node, and records the dirOp. A nil node removes the name.
func change(dir *node, name string, to *node) *dirOp {
	if old := dir.children[name]; old != nil {
		old.names--
	}
	if to == nil {
		delete(dir.children, name)
	} else {
		dir.children[name] = to
		to.names++
		to.parent, to.name = dir, name
		to.mentions++
	}
	op := &dirOp{dir: dir, name: name, to: to}
	dir.ops = append(dir.ops, op)
	dir.mtime = time.Now()
	return op
}

// rename moves a node. If the new name is taken, the caller must have checked replaceable.
func rename(from *node, name string, to *node, newName string) {
	n := from.children[name]
	arrival := change(to, newName, n)
	departure := change(from, name, nil)
	n.parent, n.name = to, newName
	if from == to {
		departure.joined = true
	} else {
		arrival.twin, departure.twin = departure, arrival
	}
}

// replaceable returns 0 if a rename may replace old with by, and the error otherwise.
func replaceable(old, by *node) syscall.Errno {
	switch {
	case old.isDir() && !by.isDir():
		return syscall.EISDIR
	case !old.isDir() && by.isDir():
		return syscall.ENOTDIR
	case len(old.children) > 0:
		return syscall.ENOTEMPTY
	}
	return 0
}

// matches reports whether the last parts of a path match the parts of the pattern, as
// path.Match defines it. "" matches every path.
func matches(pattern, name string) bool {
	if pattern == "" {
		return true
	}
	patterns, parts := strings.Split(pattern, "/"), strings.Split(name, "/")
	if len(patterns) > len(parts) {
		return false
	}
	for i, part := range parts[len(parts)-len(patterns):] {
		if ok, _ := path.Match(patterns[i], part); !ok {
			return false
		}
	}
	return true
}
