package recordlog

import (
	"cmp"
	"container/list"
	"sync"

	"shardstream/broker/recordlog/vfs"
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
	// kept holds the indexes of closed segments that are not sealed. Their files have no index, so
	// each open would have to read the whole segment.
	kept map[segID]*segIndex
}

type segID struct {
	key  stream.ReplicaKey
	base stream.Offset
}

// segFile is an open segment with its index.
type segFile struct {
	id   segID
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

// segIndex is a segment's index in memory. Until loadIndex runs, the index has only the entries that
// spills have added.
type segIndex struct {
	loaded sync.Once
	mu     sync.Mutex
	idx    index
}

func newSegCache(l *Log, limit int) *segCache {
	return &segCache{log: l, max: limit, open: map[segID]*segFile{}, kept: map[segID]*segIndex{}}
}

// get returns the open segment with its index. If the file has no valid index, get builds the index
// by reading the segment. The caller must call release.
func (c *segCache) get(key stream.ReplicaKey, s segment) (*segFile, error) {
	f, err := c.getFile(key, s)
	if err == nil {
		f.loaded.Do(func() { f.loadIndex(s) })
	}
	return f, err
}

// getFile is like get, but does not load the index.
func (c *segCache) getFile(key stream.ReplicaKey, s segment) (*segFile, error) {
	id := segID{key, s.base}
	c.mu.Lock()
	f := c.open[id]
	if f == nil {
		f = &segFile{id: id, segIndex: cmp.Or(c.kept[id], &segIndex{})}
		delete(c.kept, id)
		f.elem = c.lru.PushFront(f)
		c.open[id] = f
	} else {
		c.lru.MoveToFront(f.elem)
	}
	f.refs++
	f.sealed = s.sealed
	var victims []*segFile
	for e := c.lru.Back(); e != nil && c.lru.Len() > c.max; {
		victim, before := e.Value.(*segFile), e.Prev()
		if victim.refs == 0 {
			c.forgetLocked(victim)
			if !victim.sealed {
				c.kept[victim.id] = victim.segIndex
			}
			victims = append(victims, victim)
		}
		e = before
	}
	c.mu.Unlock()
	for _, v := range victims {
		v.close()
	}
	// Open for writing even if s is sealed. A cut may have unsealed the segment
	// since the caller looked it up, and spills share this file.
	f.once.Do(func() { f.file, f.err = c.log.fs.Open(c.log.segmentPath(key, s.base), vfs.Write) })
	if f.err != nil {
		err := f.err
		c.forget(id)
		c.release(f)
		return nil, err
	}
	return f, nil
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
	files := make([]*segFile, 0, len(c.open))
	for _, f := range c.open {
		files = append(files, f)
	}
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

// loadIndex reads or rebuilds the file's index, and merges in the entries that spills have added.
func (f *segFile) loadIndex(s segment) {
	var x index
	if s.sealed {
		x, _ = readIndex(f.file, s)
	}
	if x == nil {
		sc := newScanner(f.file, f.id.key, s)
		sc.reuse = true
		f.mu.Lock()
		if len(f.idx) > 0 {
			sc.bytes = min(sc.bytes, f.idx[0].pos)
		}
		f.mu.Unlock()
		for step := sc.step(); step.batch != nil; step = sc.step() {
			x.add(step.batch, step.pos)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.idx {
		if len(x) == 0 || e.pos > x[len(x)-1].pos {
			x = append(x, e)
		}
	}
	f.idx = x
}

func newScanner(file vfs.File, key stream.ReplicaKey, s segment) *scanner {
	return &scanner{
		file: file, shard: key.Shard, pos: pageSize, bytes: s.bytes, next: s.base, end: s.end, chunk: 256 << 10,
	}
}

func readIndex(file vfs.File, s segment) (index, bool) {
	at := roundUp(s.bytes)
	size, err := file.Size()
	if err != nil || size <= at || size-at > 1<<24 {
		return nil, false
	}
	b := make([]byte, size-at)
	if _, err := file.ReadAt(b, at); err != nil {
		return nil, false
	}
	return decodeIndex(b, s.bytes)
}

// seek places a scanner at the last indexed batch at or before the offset.
func (f *segFile) seek(sc *scanner, o stream.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e, ok := f.idx.byOffset(o); ok {
		sc.pos, sc.next = e.pos, e.offset
	}
}

// seekTime places a scanner at the last indexed batch that arrived before ms.
func (f *segFile) seekTime(sc *scanner, ms int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e, ok := f.idx.byTime(ms); ok {
		sc.pos, sc.next = e.pos, e.offset
	}
}
