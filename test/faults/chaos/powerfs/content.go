package powerfs

import (
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

const (
	blockSize  = 4096
	sectorSize = 512
	// runSize is the maximum size of a write to the platter in bytes.
	runSize = 1 << 20
)

// blocks is a pool of blocks. They are not zeroed.
var blocks = sync.Pool{New: func() any { return new([blockSize]byte) }}

// medium is a file's part of the platter.
type medium interface {
	io.ReaderAt
	io.WriterAt
	Truncate(size int64) error
}

// content is a file's bytes on the platter, overlaid with the blocks that were written since the
// last sync.
//
// Invariants: floor <= min(size, synced). All bytes of dirty blocks at or after size are zero. No
// dirty block begins at or after size.
type content struct {
	size   int64 // as programs see it
	synced int64 // size of the file on the platter
	floor  int64 // the platter's bytes from this offset on are stale, after an unsynced truncation
	dirty  map[int64]*[blockSize]byte
}

// clean reports whether the platter has the whole content.
func (c *content) clean() bool {
	return len(c.dirty) == 0 && c.size == c.synced && c.floor == c.synced
}

// durable reads the bytes of the platter that are still part of the file. It returns zeros
// for the rest of p.
func (c *content) durable(m medium, p []byte, off int64) error {
	n := int(max(0, min(int64(len(p)), c.floor-off)))
	clear(p[n:])
	return readAt(m, p[:n], off)
}

// readAt fills p. Bytes after the end of the medium are zero.
func readAt(m medium, p []byte, off int64) error {
	if len(p) == 0 {
		return nil
	}
	n, err := m.ReadAt(p, off)
	if err == io.EOF {
		err = nil
	}
	clear(p[n:])
	return err
}

// read returns the number of bytes read, which is less than len(p) only at the file's end or after
// an error.
func (c *content) read(m medium, p []byte, off int64) (int, error) {
	n := int(max(0, min(int64(len(p)), c.size-off)))
	p = p[:n]
	for done := 0; done < n; {
		at := off + int64(done)
		b, from := at/blockSize, int(at%blockSize)
		if block := c.dirty[b]; block != nil {
			done += copy(p[done:], block[from:])
			continue
		}
		run := blockSize - from // up to the next dirty block
		for b++; done+run < n && c.dirty[b] == nil; b++ {
			run += blockSize
		}
		run = min(run, n-done)
		if err := c.durable(m, p[done:done+run], at); err != nil {
			return done, err
		}
		done += run
	}
	return n, nil
}

func (c *content) write(m medium, p []byte, off int64) error {
	for len(p) > 0 {
		b, from := off/blockSize, int(off%blockSize)
		block := c.dirty[b]
		if block == nil {
			block = blocks.Get().(*[blockSize]byte)
			if from > 0 || len(p) < blockSize {
				if err := c.durable(m, block[:], b*blockSize); err != nil {
					return err
				}
			} // otherwise p fills the whole block
			if c.dirty == nil {
				c.dirty = map[int64]*[blockSize]byte{}
			}
			c.dirty[b] = block
		}
		n := copy(block[from:], p)
		p, off = p[n:], off+int64(n)
		c.size = max(c.size, off)
	}
	return nil
}

func (c *content) truncate(size int64) {
	c.size = size
	c.floor = min(c.floor, size)
	c.dropFrom(size)
}

// dropFrom removes all written bytes at or after a position.
func (c *content) dropFrom(pos int64) {
	for b, block := range c.dirty {
		if b*blockSize >= pos {
			delete(c.dirty, b)
			blocks.Put(block)
		} else if tail := pos - b*blockSize; tail < blockSize {
			clear(block[tail:])
		}
	}
}

// flush makes the content durable. After an error, a part may be durable.
func (c *content) flush(m medium) error {
	if c.floor < c.synced {
		if err := m.Truncate(c.floor); err != nil {
			return err
		}
		c.synced = c.floor
	}
	dirty := slices.Sorted(maps.Keys(c.dirty))
	run := make([]byte, 0, min(len(dirty)*blockSize, runSize))
	for i, b := range dirty {
		run = append(run, c.dirty[b][:]...)
		if i+1 < len(dirty) && dirty[i+1] == b+1 && len(run) < runSize {
			continue
		}
		if _, err := m.WriteAt(run, (b+1)*blockSize-int64(len(run))); err != nil {
			return err
		}
		run = run[:0]
	}
	if err := m.Truncate(c.size); err != nil {
		return err
	}
	c.synced, c.floor = c.size, c.size
	c.drop()
	return nil
}

// drop removes all dirty blocks. After a failed sync, this imitates Linux, which marks the pages
// clean and never writes them.
func (c *content) drop() {
	for _, block := range c.dirty {
		blocks.Put(block)
	}
	c.dirty = nil
}

// cut shortens the file, durably.
func (c *content) cut(m medium, size int64) error {
	if err := m.Truncate(size); err != nil {
		return err
	}
	c.dropFrom(size)
	c.size, c.synced, c.floor = size, size, min(c.floor, size)
	return nil
}

// tear writes a random part of the unsynced bytes to the platter. The content must not be
// used afterwards.
func (c *content) tear(m medium, rng *rand.Rand) error {
	size := c.size
	if size != c.synced && rng.IntN(2) == 0 {
		size = c.synced
	}
	// A truncation that was not synced may reach the platter as zeros.
	changed := slices.Collect(maps.Keys(c.dirty))
	if c.floor < c.synced {
		for b := c.floor / blockSize; b*blockSize < c.synced; b++ {
			if c.dirty[b] == nil {
				changed = append(changed, b)
			}
		}
	}
	slices.Sort(changed)
	for _, b := range changed {
		at := b * blockSize
		if at >= size {
			break
		}
		var kept int
		switch rng.IntN(4) {
		case 0, 1:
			kept = blockSize
		case 2:
			kept = blockSize - rng.IntN(blockSize/sectorSize)*sectorSize
		case 3:
			continue
		}
		kept = int(min(int64(kept), size-at))
		var block [blockSize]byte
		if d := c.dirty[b]; d != nil {
			block = *d
		} else if err := c.durable(m, block[:], at); err != nil {
			return err
		}
		if _, err := m.WriteAt(block[:kept], at); err != nil {
			return err
		}
	}
	return m.Truncate(size)
}
