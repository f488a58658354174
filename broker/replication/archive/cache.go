package archive

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/broker/replication/archive/spill"
	"shardstream/internal/bucket"
	"shardstream/internal/wait"
)

// A compressed chunk is one zstd frame, so a reader needs the whole object. The cache therefore keeps each chunk
// until it is finished, which means that its reader has reached its end. If the memory is short, unfinished chunks
// go to temporary files (package spill). The cache also has pages, which are parts of the bucket's listing.

const (
	// loadsAtOnce limits the downloads for readers, and apart from them the listings. Read-ahead may use half of them.
	loadsAtOnce = 16
	// readerWait is how long after the start of a load readers wait for it. Later readers get a retryable
	// error at once. A waiting reader holds memory at its gateway, which readers of the tail need.
	readerWait = time.Second
	// These shares of the memory are in eighths. Unfinished chunks beyond residentShare go to the disk. Running loads may use
	// another loadShare (see admitsLocked), and the last eighth is for listings.
	residentShare = 5
	loadShare     = 2
	// farAheadShare is the share up to which readers get more than their next chunk in advance.
	farAheadShare = 3
	// keyCost and batchCost estimate the memory for a listed key and for a batch's slice, in bytes.
	keyCost   = 256
	batchCost = 24
	// indexRatio estimates the bytes of a file for each byte of its index.
	indexRatio = 2048
)

// cache has what readers have loaded from the bucket, in memory or on the disk. A load continues if its reader gives up, so
// the reader's next attempt finds the result.
type cache struct {
	limit int64         // of the memory
	disk  *spill.Folder // may be nil
	slots chan struct{} // has one element per running download
	// pageSlots does the same for listings, which readers of cached chunks need too.
	pageSlots chan struct{}
	loads     sync.WaitGroup
	ctx       context.Context // of the loads
	stop      context.CancelFunc
	// spilled tells giveWay that the disk has files. Its capacity is 1.
	spilled chan struct{}
	repeats redownloads

	mu           sync.Mutex // guards the fields below; release it with unlock
	entries      map[string]*entry
	pages        map[string][]*entry // by directory
	order        list.List           // the least recently used entry is first
	size         int64               // of all entries' memory
	needed       int64               // the part of size that is not finished
	loading      int64               // the part of needed that is for running loads
	neededOnDisk int64               // the size of the files that are not finished
	evicted      []*spill.File       // for unlock
}

func newCache(limit int64, disk *spill.Folder) *cache {
	c := &cache{
		limit: limit, disk: disk, slots: make(chan struct{}, loadsAtOnce), spilled: make(chan struct{}, 1),
		pageSlots: make(chan struct{}, loadsAtOnce), entries: make(map[string]*entry), pages: make(map[string][]*entry),
	}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *cache) share(eighths int64) int64 { return c.limit / 8 * eighths }

// unlock releases mu, and then deletes the files of evicted entries, so that other readers do not wait for the disk.
func (c *cache) unlock() {
	evicted := c.evicted
	c.evicted = nil
	c.mu.Unlock()
	for _, file := range evicted {
		file.Remove()
	}
}

func (c *cache) close() {
	c.mu.Lock()
	c.stop()
	c.unlock()
	c.loads.Wait()
	c.mu.Lock()
	defer c.unlock()
	for _, e := range c.entries {
		c.removeLocked(e)
	}
}

// load describes how to fill an entry. fill returns the entry's size.
type load struct {
	key, dir string
	size     int64 // expected
	fill     func(context.Context, *entry) (int64, error)
}

func (c *cache) slotsOf(l load) chan struct{} {
	if l.dir != "" {
		return c.pageSlots
	}
	return c.slots
}

var (
	errSlow    = fmt.Errorf("the bucket has not responded within %v", readerWait)
	errEvicted = errors.New("the chunk has left the disk cache, and is downloaded again")
	errBusy    = errors.New("too many other reads wait for the bucket")
)

// get returns an entry from the cache, or starts its load. It waits briefly for a free slot, and for a load only until
// readerWait after the load's start. It returns errBusy if no load could start, and errSlow if the load is still running.
func (c *cache) get(ctx context.Context, l load) (*entry, error) {
	e := c.find(l.key)
	if e == nil {
		select {
		case c.slotsOf(l) <- struct{}{}:
			e = c.start(l)
		case <-time.After(readerWait / 10):
		}
	}
	if e == nil {
		return nil, errBusy
	}
	if !e.loaded() {
		select {
		case <-e.done:
		case <-time.After(readerWait - time.Since(e.began)):
			return nil, errSlow
		case <-ctx.Done():
			return nil, errSlow // the reader's deadline is no failure of the archive
		}
	}
	return e, e.err
}

// prefetch starts to load a chunk that is some chunks ahead of its reader, unless that would take a slot or room that
// readers need. It keeps an entry that exists from expiring before a slow reader arrives.
func (c *cache) prefetch(l load, ahead int) {
	if c.find(l.key) != nil || len(c.slots) >= loadsAtOnce/2 {
		return
	}
	share := int64(residentShare)
	if ahead > 1 {
		share = farAheadShare
	}
	c.mu.Lock()
	wanted := c.needed+l.size <= c.share(share)-c.forResponsesLocked()
	c.unlock()
	if wanted {
		select {
		case c.slotsOf(l) <- struct{}{}:
			c.start(l)
		default:
		}
	}
}

// find returns an entry that a reader needs, or nil.
func (c *cache) find(key string) *entry {
	c.mu.Lock()
	defer c.unlock()
	e := c.entries[key]
	if e == nil {
		return nil
	}
	if e.outdated() {
		c.removeLocked(e)
		return nil
	}
	c.order.MoveToBack(e.place)
	e.usedAt = time.Now()
	c.setLocked(e, e.size, false)
	return e
}

// peek returns a loaded entry or nil, and does not count as a use.
func (c *cache) peek(key string) *entry {
	c.mu.Lock()
	defer c.unlock()
	if e := c.entries[key]; e != nil && e.loaded() {
		return e
	}
	return nil
}

// start begins a load, and takes over the slot that the caller has acquired. If another reader has started the same load
// meanwhile, start returns that entry. It returns nil if other loads have taken the memory.
func (c *cache) start(l load) *entry {
	c.mu.Lock()
	defer c.unlock()
	if e := c.entries[l.key]; e != nil || !c.admitsLocked(l.size) {
		<-c.slotsOf(l)
		return e
	}
	e := &entry{key: l.key, dir: l.dir, began: time.Now(), done: make(chan struct{})}
	if e.err = c.ctx.Err(); e.err != nil {
		<-c.slotsOf(l)
		close(e.done)
		return e
	}
	c.entries[e.key], e.place = e, c.order.PushBack(e)
	if e.isPage() {
		c.pages[e.dir] = append(c.pages[e.dir], e)
	}
	c.repeats.noteLoad(e.key)
	c.loading += l.size
	c.setLocked(e, l.size, false)
	c.freeMemoryLocked()
	c.loads.Go(func() { c.fill(e, l) })
	return e
}

// fill runs a load, and moves a chunk to the disk if other readers need the memory.
func (c *cache) fill(e *entry, l load) {
	ctx, cancel := bucket.UntilStalled(c.ctx, callTimeout)
	defer cancel()
	size, err := l.fill(ctx, e)
	c.mu.Lock()
	defer c.unlock()
	if len(e.batches) > 0 && c.needed-c.loading+size > c.share(residentShare)-c.forResponsesLocked() {
		c.unlock()
		c.freeDisk(size, isAbandoned)
		e.file = c.disk.Write(e.batches)
		c.mu.Lock()
	}
	if e.file != nil {
		e.batches, size = nil, size/indexRatio
		c.neededOnDisk += e.file.Size()
		wait.Wake(c.spilled)
	}
	c.loading -= l.size
	c.setLocked(e, size+keyCost, false)
	c.freeMemoryLocked()
	e.err = err
	e.ended, e.usedAt = time.Now(), time.Now()
	<-c.slotsOf(l)
	close(e.done)
}

// setLocked changes an entry's size and state, and the cache's sums.
func (c *cache) setLocked(e *entry, size int64, finished bool) {
	var fileSize int64
	if e.isOnDisk() {
		fileSize = e.file.Size()
	}
	if !e.finished {
		c.needed -= e.size
		c.neededOnDisk -= fileSize
	}
	if !finished {
		c.needed += size
		c.neededOnDisk += fileSize
	}
	c.size += size - e.size
	e.size, e.finished = size, finished
}

// removeLocked removes a loaded entry.
func (c *cache) removeLocked(e *entry) {
	c.order.Remove(e.place)
	e.place = nil
	delete(c.entries, e.key)
	c.pages[e.dir] = slices.DeleteFunc(c.pages[e.dir], func(p *entry) bool { return p == e })
	if len(c.pages[e.dir]) == 0 {
		delete(c.pages, e.dir)
	}
	c.setLocked(e, 0, true)
	if e.file != nil {
		c.evicted = append(c.evicted, e.file)
	}
}

// release records that a reader has reached a chunk's end.
func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.unlock()
	c.setLocked(e, e.size, true)
}

// dropUnreadable removes a chunk whose file has failed, and returns the error for its reader.
func (c *cache) dropUnreadable(e *entry) error {
	c.mu.Lock()
	defer c.unlock()
	if e.place != nil {
		c.evictLocked(e)
	}
	return errEvicted
}

// listed returns a chunk that has an offset, if a page in the cache lists one.
func (c *cache) listed(dir string, o uint64) (object, bool) {
	c.mu.Lock()
	defer c.unlock()
	for _, page := range c.pages[dir] {
		if page.loaded() && !page.outdated() {
			if found, ok := covering(page.objects, o); ok {
				c.order.MoveToBack(page.place)
				return found, true
			}
		}
	}
	return object{}, false
}

// forgetPages drops the listings of a directory, because its chunks may have changed.
func (c *cache) forgetPages(dir string) {
	c.mu.Lock()
	defer c.unlock()
	for _, page := range slices.Clone(c.pages[dir]) {
		if page.loaded() {
			c.removeLocked(page)
		}
	}
}

// expire frees the outdated entries, and returns the size of the others.
func (c *cache) expire() int64 {
	c.mu.Lock()
	defer c.unlock()
	for _, e := range c.entries {
		if e.outdated() {
			c.removeLocked(e)
		}
	}
	return c.size
}
