package powerfs

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

const rootID = 1

// disk is the state of a mount: the files as programs see them, the platter, and the changes
// that the platter does not have yet.
type disk struct {
	platter platter
	faults  *faults

	// mu guards the fields below, and all nodes. Lock it before faults.mu.
	mu     sync.Mutex
	on     bool             // false: no power
	nodes  map[uint64]*node // all nodes by id
	nextID uint64
	known  map[uint64]*node // nodes that the kernel knows
	open   map[uint64]*handle
	nextFH uint64

	used int64 // total bytes of all files that have a name
	room int64 // maximum of used; negative: no limit
	lies bool  // syncs do nothing and report success
}

// handle is an open file or directory.
type handle struct {
	node    *node
	flags   uint32          // of open(2)
	entries []fuse.DirEntry // snapshot of a directory, taken when a program begins to read it
}

func newDisk(backing string) (*disk, error) {
	d := &disk{platter: platter{backing}, faults: newFaults(), nextID: rootID, room: -1, on: true}
	return d, d.load()
}

// load resets the disk to the content of the platter.
func (d *disk) load() error {
	d.nodes, d.known, d.open, d.used = map[uint64]*node{}, map[uint64]*node{}, map[uint64]*handle{}, 0
	if err := d.platter.clear(); err != nil {
		return err
	}
	info, err := os.Stat(d.platter.root)
	if err != nil {
		return err
	}
	// The root keeps its id, because the kernel always uses that id.
	root := &node{
		id: rootID, mode: syscall.S_IFDIR | uint32(info.Mode().Perm()), mtime: info.ModTime(),
		children: map[string]*node{}, durable: map[string]*node{}, names: 1, lookups: 1,
	}
	d.nodes[rootID], d.known[rootID] = root, root
	if err := d.platter.load(root, d.newNode); err != nil {
		return err
	}
	for _, n := range d.nodes {
		d.used += n.content.size
	}
	return nil
}

func (d *disk) newNode(mode uint32) *node {
	d.nextID++
	n := &node{id: d.nextID, mode: mode, mtime: time.Now()}
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		n.children, n.durable = map[string]*node{}, map[string]*node{}
	}
	d.nodes[n.id] = n
	return n
}

func (d *disk) create(dir *node, name string, mode uint32) (*node, error) {
	n := d.newNode(mode)
	if err := d.platter.create(n); err != nil {
		delete(d.nodes, n.id)
		return nil, err
	}
	change(dir, name, n)
	return n, nil
}

func (d *disk) remove(dir *node, name string) {
	n := dir.children[name]
	change(dir, name, nil)
	if n.names == 0 {
		d.used -= n.content.size
	}
	d.release(n)
}

// rename moves a node, and replaces any node that has the new name.
func (d *disk) rename(from *node, name string, to *node, newName string) {
	old := to.children[newName]
	if old == from.children[name] {
		return
	}
	rename(from, name, to, newName)
	if old != nil {
		if old.names == 0 {
			d.used -= old.content.size
		}
		d.release(old)
	}
}

// backing returns the node's file on the platter. release closes it when no program has the
// node open.
func (d *disk) backing(n *node) (*os.File, error) {
	if n.backing == nil {
		f, err := d.platter.open(n)
		if err != nil {
			return nil, err
		}
		n.backing = f
	}
	return n.backing, nil
}

// release closes the node's backing file if no program has the node open, and deletes the node if
// nothing refers to it.
func (d *disk) release(n *node) {
	if n.opens == 0 && n.backing != nil {
		_ = n.backing.Close() // nothing is buffered
		n.backing = nil
	}
	if n.names > 0 || n.homes > 0 || n.mentions > 0 || n.opens > 0 || n.lookups > 0 || d.nodes[n.id] != n {
		return
	}
	delete(d.nodes, n.id)
	ops := n.ops
	n.ops = nil
	for _, op := range ops {
		d.forget(op)
	}
	for name, child := range maps.Clone(n.durable) {
		_ = d.platter.set(n, name, nil) // if this fails, the next start removes the rest
		d.release(child)
	}
	_ = d.platter.remove(n)
}

// forget drops the references of an operation that has become durable or obsolete.
func (d *disk) forget(op *dirOp) {
	if op.twin != nil {
		op.twin.twin = nil
	}
	if op.to != nil {
		op.to.mentions--
		d.release(op.to)
	}
}

// apply makes an operation durable.
func (d *disk) apply(op *dirOp) error {
	old := op.dir.durable[op.name]
	if err := d.platter.set(op.dir, op.name, op.to); err != nil {
		return err
	}
	if old != nil && old != op.to {
		d.release(old)
	}
	return nil
}

// syncDir makes the changes of a directory durable. A rename to another directory becomes
// durable in both.
func (d *disk) syncDir(dir *node) error {
	for len(dir.ops) > 0 {
		op := dir.ops[0]
		if err := d.apply(op); err != nil {
			return err
		}
		if twin := op.twin; twin != nil {
			if err := d.apply(twin); err != nil {
				return err
			}
			// Earlier changes of the same name are now obsolete.
			other := twin.dir
			i := slices.Index(other.ops, twin)
			var done []*dirOp
			for _, o := range other.ops[:i+1] {
				if o.name == twin.name {
					done = append(done, o)
				}
			}
			other.ops = slices.DeleteFunc(other.ops, func(o *dirOp) bool { return slices.Contains(done, o) })
			for _, o := range done {
				d.forget(o)
			}
		}
		dir.ops = dir.ops[1:]
		d.forget(op)
	}
	dir.ops = nil
	return nil
}

// syncFile makes the content of a file durable.
func (d *disk) syncFile(n *node) error {
	if n.content.clean() {
		return nil
	}
	f, err := d.backing(n)
	if err != nil {
		return err
	}
	return n.content.flush(f)
}

// sorted returns all nodes by id, so that the result of tear depends only on the seed.
func (d *disk) sorted() []*node {
	nodes := make([]*node, 0, len(d.nodes))
	for _, id := range slices.Sorted(maps.Keys(d.nodes)) {
		nodes = append(nodes, d.nodes[id])
	}
	return nodes
}

// lose executes a power loss. It returns the ids of the nodes that the kernel knew.
func (d *disk) lose(loss Loss) ([]uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.on = false
	known := slices.Collect(maps.Keys(d.known))
	var errs []error
	if loss.Torn {
		errs = append(errs, d.tear(rand.New(rand.NewPCG(loss.Seed, 7))))
	}
	for _, n := range d.nodes {
		if n.backing != nil {
			errs = append(errs, n.backing.Close())
		}
	}
	return known, errors.Join(append(errs, d.load())...)
}

// tear writes a random part of the unsynced changes to the platter.
func (d *disk) tear(rng *rand.Rand) error {
	for _, n := range d.sorted() {
		if n.isDir() || n.content.clean() {
			continue
		}
		f, err := d.backing(n)
		if err != nil {
			return err
		}
		if err := n.content.tear(f, rng); err != nil {
			return err
		}
	}
	for _, dir := range d.sorted() {
		if len(dir.ops) == 0 {
			continue
		}
		kept := rng.IntN(len(dir.ops) + 1)
		for kept < len(dir.ops) && dir.ops[kept].joined {
			kept++
		}
		for _, op := range dir.ops[:kept] {
			if err := d.platter.set(op.dir, op.name, op.to); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *disk) powerOn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.on = true
}
