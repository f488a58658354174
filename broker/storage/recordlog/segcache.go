package recordlog

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
	"sync"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// segCache limits the number of open segment files. It closes the least recently
// used file first.
type segCache struct {
	log *Log
	max int

	mu   sync.Mutex
	open map[segID]*segFile
	lru  list.List // holds *segFile, most recently used first
	// kept holds the indexes of closed segments that have entries which their files lack.
	kept map[segID]*segIndex
}

// segFile is an open segment with its index.
type segFile struct {
	id   segID
	name string
	file vfs.File
	err  error
	once sync.Once
	*segIndex

	// segCache.mu guards these fields.
	refs   int
	gone   bool // the last release closes the file
	elem   *list.Element
	sealed bool
}

func newSegCache(l *Log, limit int) *segCache {
	return &segCache{log: l, max: limit, open: map[segID]*segFile{}, kept: map[segID]*segIndex{}}
}

// get returns a segment's open file. The caller must call release.
func (c *segCache) get(key stream.ReplicaKey, s segment) (*segFile, error) {
	id := s.id(key)
	c.mu.Lock()
	f := c.open[id]
	if f == nil {
		f = &segFile{id: id, name: c.log.pathOf(key, s), segIndex: cmp.Or(c.kept[id], &segIndex{})}
		delete(c.kept, id)
		f.elem = c.lru.PushFront(f)
		c.open[id] = f
	} else {
		c.lru.MoveToFront(f.elem)
	}
	f.refs++
	f.sealed = s.sealed
	victims := c.shrinkLocked(c.max)
	c.mu.Unlock()
	for _, v := range victims {
		v.close()
	}
	// Open for writing even if s is sealed. A cut may have unsealed the segment
	// since the caller looked it up, and spills share this file.
	f.once.Do(func() { f.file, f.err = c.openFile(f.name, vfs.Write|vfs.Pinned|readMode(s)) })
	if f.err != nil {
		err := f.err
		c.forget(id)
		c.release(f)
		return nil, err
	}
	return f, nil
}

// readMode turns off the kernel's readahead, whose reads would bypass the I/O scheduler. Shared files keep it, because the
// mover reads them from front to back in small pieces.
func readMode(s segment) vfs.Mode {
	if s.shared != 0 {
		return 0
	}
	return vfs.NoReadahead
}

func (c *segCache) openFile(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := c.log.fs.Open(name, mode)
	if vfs.IsOutOfFiles(err) {
		c.closeIdle()
		if file, err = c.log.fs.Open(name, mode); vfs.IsOutOfFiles(err) {
			c.log.setFull(err)
		}
	}
	return file, err
}

// shrinkLocked removes idle files until at most keep files remain. The caller must close them.
func (c *segCache) shrinkLocked(keep int) (victims []*segFile) {
	for e := c.lru.Back(); e != nil && c.lru.Len() > keep; {
		victim, before := e.Value.(*segFile), e.Prev()
		if victim.refs == 0 {
			c.forgetLocked(victim)
			if !victim.sealed && victim.unhinted() {
				c.kept[victim.id] = victim.segIndex
			}
			victims = append(victims, victim)
		}
		e = before
	}
	return victims
}

// closeIdle closes the files that nobody is using.
func (c *segCache) closeIdle() {
	c.mu.Lock()
	victims := c.shrinkLocked(0)
	c.mu.Unlock()
	for _, v := range victims {
		v.close()
	}
}

func (c *segCache) release(f *segFile) {
	c.mu.Lock()
	f.refs--
	last := f.refs == 0 && f.gone
	c.mu.Unlock()
	if last {
		f.close()
	}
}

func (c *segCache) forgetLocked(f *segFile) {
	if !f.gone {
		f.gone = true
		c.lru.Remove(f.elem)
		delete(c.open, f.id)
	}
}

// forget discards a segment's index and closes its file, now or when the last
// reader is done.
func (c *segCache) forget(id segID) {
	c.mu.Lock()
	delete(c.kept, id)
	f := c.open[id]
	if f == nil {
		c.mu.Unlock()
		return
	}
	c.forgetLocked(f)
	idle := f.refs == 0
	c.mu.Unlock()
	if idle {
		f.close()
	}
}

func (c *segCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lru.Len()
}

func (c *segCache) closeAll() {
	c.mu.Lock()
	files := slices.Collect(maps.Values(c.open))
	c.mu.Unlock()
	for _, f := range files {
		c.forget(f.id)
	}
}

// close closes the file. It ignores the error, because durability depends only
// on Sync.
func (f *segFile) close() {
	if f.file != nil {
		_ = f.file.Close()
	}
}
