package raftfsm

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"os"
)

// A bbolt file is an array of pages. Pages 0 and 1 are meta pages, which transactions write in turn. The other pages in use form
// B+trees, one for each bucket. A page that needs more room continues in the overflow pages that follow it. Numbers are
// little-endian on the supported platforms. Each field below has its offset in bytes:
//
//	page header:     0 id u64 | 8 flags u16 | 10 element count u16 | 12 overflow pages u32
//	meta:            0 magic u32 | 4 version u32 | 8 page size u32 | 12 flags u32 | 16 root page u64 |
//	                 24 sequence u64 | 32 freelist page u64 | 40 page count u64 | 48 transaction id u64 |
//	                 56 FNV-1a checksum u64 of the previous bytes
//	branch element:  0 pos u32 | 4 key size u32 | 8 child page u64
//	leaf element:    0 flags u32 | 4 pos u32 | 8 key size u32 | 12 value size u32
//
// A meta page has a header and the 64 bytes of meta. A branch or leaf page has a header, all its elements, and then each
// element's key and value without gaps. pos is the distance from an element to its key. A branch element's key is the first key
// of its child.

// checkBolt checks the structure of all reachable pages in a bbolt file, without using bbolt. It
// fails with Kind Corrupt at the first invalid page. bbolt trusts its pages: a damaged page can make
// bbolt read outside the file, or panic in a goroutine where we cannot recover.
//
// The store's checksums verify the contents of the pages.
func checkBolt(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	w := boltWalk{path: path, data: data, reached: make(map[uint64]bool)}
	root, err := w.meta()
	if err != nil {
		return err
	}
	return w.page(root, nil, nil, 0)
}

const (
	boltMagic     = 0xED0CDAED
	boltVersion   = 2
	boltHeader    = 16 // size of a page header: id u64 | flags u16 | count u16 | overflow u32
	boltElem      = 16 // size of a branch or leaf element
	boltBranch    = 1  // flag of a page
	boltLeaf      = 2  // flag of a page
	boltMaxDepth  = 32 // bounds the recursion; real trees are far shallower
	boltSubBucket = 1  // flag of a leaf element
)

type boltWalk struct {
	path     string
	data     []byte
	pageSize uint64
	pages    uint64 // all pages in use have a lower id
	reached  map[uint64]bool
}

// meta returns the root page from the newest valid meta page, as bbolt does. If falling back to the
// older meta page loses entries, store.scan detects the loss by the mark.
func (w *boltWalk) meta() (root uint64, err error) {
	le := binary.LittleEndian
	found, newest := false, uint64(0)
	for i := range 2 {
		// The second meta page is one page into the file. If the first is invalid, assume bbolt's default page size.
		at := 0
		if i == 1 {
			if w.pageSize == 0 {
				w.pageSize = uint64(os.Getpagesize())
			}
			at = int(w.pageSize)
		}
		at += boltHeader
		if at+64 > len(w.data) {
			continue
		}
		m := w.data[at : at+64]
		sum := fnv.New64a()
		sum.Write(m[:56])
		if le.Uint32(m) != boltMagic || le.Uint32(m[4:]) != boltVersion || le.Uint64(m[56:]) != sum.Sum64() {
			continue
		}
		w.pageSize = uint64(le.Uint32(m[8:]))
		if txid := le.Uint64(m[48:]); !found || txid > newest {
			found, newest = true, txid
			root, w.pages = le.Uint64(m[16:]), le.Uint64(m[40:])
		}
	}
	switch {
	case !found:
		return 0, corrupt(w.path, "both meta pages fail their checksum")
	case w.pageSize < 512 || w.pages > uint64(len(w.data))/w.pageSize:
		return 0, corrupt(w.path, "%d bytes are too few for %d pages", len(w.data), w.pages)
	}
	return root, nil
}

// page checks a page and its descendants. The page must begin with a key equal to first, and all its
// keys must be below limit. A nil bound is not checked.
func (w *boltWalk) page(id uint64, first, limit []byte, depth int) error {
	if id < 2 || id >= w.pages || depth > boltMaxDepth {
		return corrupt(w.path, "invalid reference to page %d", id)
	}
	body := w.data[id*w.pageSize:]
	if got := binary.LittleEndian.Uint64(body); got != id {
		return corrupt(w.path, "page %d has id %d", id, got)
	}
	overflow := uint64(binary.LittleEndian.Uint32(body[12:]))
	if overflow >= w.pages || id+overflow >= w.pages {
		return corrupt(w.path, "page %d ends outside the file", id)
	}
	for i := id; i <= id+overflow; i++ {
		if w.reached[i] {
			return corrupt(w.path, "page %d is used twice", i)
		}
		w.reached[i] = true
	}
	body = body[:(overflow+1)*w.pageSize]
	used, err := w.elements(id, body, first, limit, depth)
	if err != nil {
		return err
	}
	// bbolt rounds the size of the contents up to whole pages. More than a page of unused space means a wrong element count or a
	// wrong number of overflow pages.
	if used > uint64(len(body)) || used+w.pageSize < uint64(len(body)) {
		return corrupt(w.path, "page %d has %d bytes in %d overflow pages", id, used, overflow)
	}
	return nil
}

// elements checks that a page's keys and values are sorted and packed without gaps. The check also
// detects a wrong count or length. elements returns the number of bytes in use.
func (w *boltWalk) elements(id uint64, body, first, limit []byte, depth int) (used uint64, err error) {
	le := binary.LittleEndian
	flags, count := le.Uint16(body[8:]), uint64(le.Uint16(body[10:]))
	if flags != boltBranch && flags != boltLeaf {
		return 0, corrupt(w.path, "page %d has flags %#x", id, flags)
	}
	used = boltHeader + count*boltElem
	// bbolt removes empty pages from a tree, so only the root leaf of an empty bucket has no elements. Only a root has no first
	// key.
	mayBeEmpty := flags == boltLeaf && first == nil
	if (count == 0 && !mayBeEmpty) || used > uint64(len(body)) {
		return 0, corrupt(w.path, "page %d has %d elements", id, count)
	}
	var before, childKey []byte
	var child uint64 // page that the previous branch element points to
	for i := range count {
		at := boltHeader + i*boltElem
		elem := body[at : at+boltElem]
		var pos, ksize, vsize uint64
		if flags == boltBranch {
			pos, ksize = uint64(le.Uint32(elem)), uint64(le.Uint32(elem[4:]))
		} else {
			pos, ksize, vsize = uint64(le.Uint32(elem[4:])), uint64(le.Uint32(elem[8:])), uint64(le.Uint32(elem[12:]))
		}
		if at+pos != used || used+ksize+vsize > uint64(len(body)) {
			return 0, corrupt(w.path, "page %d: element %d is out of place", id, i)
		}
		key, value := body[used:used+ksize], body[used+ksize:used+ksize+vsize]
		used += ksize + vsize
		switch {
		case i == 0 && first != nil && !bytes.Equal(first, key),
			i > 0 && bytes.Compare(before, key) >= 0,
			limit != nil && bytes.Compare(key, limit) >= 0:
			return 0, corrupt(w.path, "page %d: key %d is out of order", id, i)
		}
		before = key
		// A child's keys are limited by the next element's key. So each child is checked one iteration later, and the last after
		// the loop.
		switch elemFlags := le.Uint32(elem); {
		case flags == boltBranch:
			if i > 0 {
				err = w.page(child, childKey, key, depth+1)
			}
			child, childKey = le.Uint64(elem[8:]), key
		case elemFlags == boltSubBucket:
			err = w.bucket(id, value, depth)
		case elemFlags != 0:
			err = corrupt(w.path, "page %d: element %d has flags %#x", id, i, elemFlags)
		}
		if err != nil {
			return 0, err
		}
	}
	if flags == boltBranch {
		err = w.page(child, childKey, limit, depth+1)
	}
	return used, err
}

// bucket checks a bucket's tree. The value is root u64 | sequence u64. If root
// is 0, the bucket's only page follows inline.
func (w *boltWalk) bucket(id uint64, value []byte, depth int) error {
	if len(value) < 16 {
		return corrupt(w.path, "page %d: a bucket of %d bytes", id, len(value))
	}
	root := binary.LittleEndian.Uint64(value)
	if root != 0 {
		if len(value) != 16 {
			return corrupt(w.path, "page %d: a bucket of %d bytes", id, len(value))
		}
		return w.page(root, nil, nil, depth+1)
	}
	inline := value[16:]
	if len(inline) < boltHeader {
		return corrupt(w.path, "page %d: an inline bucket of %d bytes", id, len(inline))
	}
	used, err := w.elements(id, inline, nil, nil, depth+1)
	if err == nil && used != uint64(len(inline)) {
		err = corrupt(w.path, "page %d: an inline bucket has %d of %d bytes", id, used, len(inline))
	}
	return err
}
