package archive

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/internal/bucket"
	"shardstream/stream"
)

const (
	// loadsAtOnce limits the calls to the bucket for readers. Read-ahead may use half of them.
	loadsAtOnce = 16
	// readerWait is how long after the start of a load readers wait for it. Later readers get a retryable
	// error at once. A waiting reader holds memory at its gateway, which readers of the tail need.
	readerWait = time.Second
	// failureLife is how long readers get the error of a failed load, before the next load begins.
	failureLife = time.Second
	// entryLife is how long a load is reused. Listings become outdated, and idle memory should be freed.
	entryLife = time.Minute
	// keyCost and batchCost estimate the memory for a listed key and for a batch's slice, in bytes.
	keyCost   = 256
	batchCost = 24
)

// entry is a chunk or a page of a listing. The fields after done are valid when done is closed.
type entry struct {
	key   string
	dir   string // set for a page
	began time.Time
	size  int64         // guarded by cache.mu
	place *list.Element // guarded by cache.mu; nil after the eviction
	used  bool          // guarded by cache.mu; a reader has reached the chunk's end

	done    chan struct{}
	ended   time.Time
	batches []stream.Batch
	bytes   int // of the unpacked batches
	objects []object
	err     error
}

func (e *entry) loaded() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

func (e *entry) outdated() bool {
	return e.loaded() && (time.Since(e.ended) >= entryLife || e.err != nil && time.Since(e.ended) >= failureLife)
}

// pinned reports whether the entry must not be evicted. The readers of a slow load have given up, and
// need time to ask again. Otherwise busy readers would evict each other's loads forever.
func (e *entry) pinned() bool {
	return !e.loaded() || e.ended.Sub(e.began) >= readerWait && time.Since(e.ended) < readerWait
}

// cache has what readers have loaded from the bucket. A load continues if its reader gives up, so
// the reader's next attempt finds the result.
type cache struct {
	limit int64
	slots chan struct{} // has one element per running load
	loads sync.WaitGroup
	ctx   context.Context // of the loads
	stop  context.CancelFunc

	mu      sync.Mutex // guards the fields below
	entries map[string]*entry
	pages   map[string][]*entry // by directory
	order   list.List           // the next entry to evict is first
	size    int64
	unused  int64 // the size of the entries that readers still need
}

func newCache(limit int64) *cache {
	c := &cache{limit: limit, slots: make(chan struct{}, loadsAtOnce), entries: make(map[string]*entry), pages: make(map[string][]*entry)}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *cache) close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.loads.Wait()
}

// load describes how to fill an entry. fill returns the entry's size.
type load struct {
	key, dir string
	size     int64 // expected
	fill     func(context.Context, *entry) (int64, error)
}

var (
	errSlow = fmt.Errorf("the bucket has not answered within %v", readerWait)
	errBusy = errors.New("too many other reads wait for the bucket")
)

// get returns a loaded entry.
func (c *cache) get(ctx context.Context, l load) (*entry, error) {
	e := c.find(l.key)
	if e == nil {
		select {
		case c.slots <- struct{}{}:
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
			return nil, ctx.Err()
		}
	}
	return e, e.err
}

// prefetch starts a load, unless that would take a slot or memory that readers need.
func (c *cache) prefetch(l load) {
	c.mu.Lock()
	wanted := c.entries[l.key] == nil && c.unused+l.size <= c.limit && len(c.slots) < loadsAtOnce/2
	c.mu.Unlock()
	if wanted {
		select {
		case c.slots <- struct{}{}:
			c.start(l)
		default:
		}
	}
}

func (c *cache) find(key string) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return nil
	}
	if e.outdated() {
		c.removeLocked(e)
		return nil
	}
	c.order.MoveToBack(e.place)
	return e
}

// start begins a load with the caller's slot. It returns nil if pinned entries have taken the memory.
// They may take three quarters, so that the readers' listings stay too.
func (c *cache) start(l load) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[l.key]; e != nil {
		<-c.slots
		return e
	}
	var pinned int64
	for _, e := range c.entries {
		if e.pinned() {
			pinned += e.size
		}
	}
	if l.size > 0 && pinned+l.size > c.limit/4*3 {
		<-c.slots
		return nil
	}
	e := &entry{key: l.key, dir: l.dir, began: time.Now(), done: make(chan struct{})}
	if e.err = c.ctx.Err(); e.err != nil {
		<-c.slots
		close(e.done)
		return e
	}
	c.entries[e.key], e.place = e, c.order.PushBack(e)
	if e.dir != "" {
		c.pages[e.dir] = append(c.pages[e.dir], e)
	}
	c.resizeLocked(e, l.size)
	c.loads.Go(func() {
		ctx, cancel := bucket.UntilStalled(c.ctx, callTimeout)
		defer cancel()
		size, err := l.fill(ctx, e)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.resizeLocked(e, size+keyCost)
		e.err, e.ended = err, time.Now()
		<-c.slots
		close(e.done)
	})
	return e
}

// resizeLocked sets an entry's size, and evicts entries while the cache is too large.
func (c *cache) resizeLocked(e *entry, size int64) {
	c.size, c.unused, e.size = c.size+size-e.size, c.unused+size-e.size, size
	for at := c.order.Front(); at != nil && c.size > c.limit; {
		old := at.Value.(*entry)
		if at = at.Next(); !old.pinned() {
			c.removeLocked(old)
		}
	}
}

func (c *cache) removeLocked(e *entry) {
	c.order.Remove(e.place)
	delete(c.entries, e.key)
	if c.pages[e.dir] = slices.DeleteFunc(c.pages[e.dir], func(p *entry) bool { return p == e }); len(c.pages[e.dir]) == 0 {
		delete(c.pages, e.dir)
	}
	if e.place, c.size = nil, c.size-e.size; !e.used {
		c.unused -= e.size
	}
}

// release makes a chunk the next to evict, because a reader has reached its end.
func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.place == nil {
		return
	}
	if c.order.MoveToFront(e.place); !e.used {
		e.used, c.unused = true, c.unused-e.size
	}
}

// listed returns a chunk that has an offset, if a page in the cache lists one.
func (c *cache) listed(dir string, o uint64) (object, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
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
	defer c.mu.Unlock()
	for _, page := range slices.Clone(c.pages[dir]) {
		if page.loaded() {
			c.removeLocked(page)
		}
	}
}

// expire frees the outdated entries, and returns the size of the others.
func (c *cache) expire() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.entries {
		if e.outdated() {
			c.removeLocked(e)
		}
	}
	return c.size
}
