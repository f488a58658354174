package raftfsm

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"time"

	"shardstream/internal/durable"
	"shardstream/stream"
)

// marks records how much of the log and the stable store is durable.
type marks struct {
	first  uint64                  // the log begins at or before this index
	last   uint64                  // index of the last entry, 0 for none
	term   uint64                  // term of the last entry
	stable [len(stableKeys)]uint64 // number of changes to each stable value
}

// values holds the stable store's values, in the order of stableKeys.
type values [len(stableKeys)][]byte

// mark is a small file beside the log. It lets the store detect that bbolt has lost a transaction, which bbolt itself can't. It
// stores the marks and the stable values (raft's term and vote) together, so that a vote costs one sync.
//
// Each write has the next generation number, and goes to page generation%2, so a torn write leaves the previous page intact.
// Pages 2 and 3 are copies of pages 0 and 1 that protect against corruption. The valid page with the highest generation counts.
// The layout is:
//
//	page:   slot | values
//	slot:   magic u32 | generation u64 | first u64 | last u64 | term u64 | 3 × stable u64 | CRC32C u32
//	values: generation u64 | 3 × (length u16 | value) | CRC32C u32
//
// All numbers are big-endian. Early releases wrote only the slots of pages 0 and 1. If the slot and the values have different
// generations, the values are stale, and the store uses the values in bbolt.
//
// The store writes the mark after it appends entries and before it deletes entries. An intact log thus holds at least the entries
// that the mark records.
type mark struct {
	marks
	values values
	file   markDisk
	gen    uint64
	sync   time.Duration // duration of the last sync
}

// markDisk is the part of *os.File that mark uses. Tests replace it.
type markDisk interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
}

// unsynced is the mark's file with Config.Ephemeral.
type unsynced struct{ markDisk }

func (unsynced) Sync() error { return nil }

const (
	markMagic = 0x53484d31 // "SHM1"
	slotStep  = 4096       // distance between pages, so that no two share a sector
	slotSize  = 4 + 8 + 3*8 + 8*len(stableKeys) + 4
)

// openMark opens the mark file. It creates a missing file only if the store is
// new.
func openMark(path string, isNew bool) (*mark, error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) && isNew {
		if err := createMark(path); err != nil {
			return nil, err
		}
	} else if errors.Is(err, os.ErrNotExist) {
		return nil, corrupt(path, "it is missing")
	} else if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	m, err := readMark(path, f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return m, nil
}

func readMark(path string, f markDisk) (*mark, error) {
	m := &mark{file: f}
	for i := range int64(4) {
		page := make([]byte, slotStep)
		n, err := f.ReadAt(page, i*slotStep)
		if i < 2 && n < slotSize { // previous releases wrote no copies
			return nil, corrupt(path, "slot %d: %w", i, err)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		got, vals, gen, ok := decodePage(page)
		// Damage can make a page appear to have no values, so prefer a copy that has values.
		isValid := ok && gen%2 == uint64(i%2)
		isBetter := gen > m.gen || (gen == m.gen && m.values[currentTerm] == nil)
		if isValid && isBetter {
			m.marks, m.values = got, vals
			m.gen = gen
		}
	}
	if m.gen == 0 {
		return nil, corrupt(path, "both slots fail their checksum")
	}
	// After a kill or a failed sync, the page may be only in the page cache. Write
	// it again before anything depends on it.
	return m, m.write(m.marks, m.values, m.gen)
}

// createMark durably creates the mark file of an empty store.
func createMark(path string) error {
	buf := make([]byte, 4*slotStep)
	page, err := encodePage(marks{}, values{}, 1)
	if err != nil {
		return err
	}
	copy(buf[slotStep:], page)
	copy(buf[3*slotStep:], page)
	return durable.WriteFile(path, buf)
}

// set makes marks and values durable, with one sync.
func (m *mark) set(to marks, vals values) error { return m.write(to, vals, m.gen+1) }

func (m *mark) write(to marks, vals values, gen uint64) error {
	page, err := encodePage(to, vals, gen)
	if err != nil {
		return err
	}
	for _, at := range []uint64{gen % 2, gen%2 + 2} {
		if _, err := m.file.WriteAt(page, int64(at)*slotStep); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := m.file.Sync(); err != nil {
		return err
	}
	m.marks, m.values = to, vals
	m.gen = gen
	m.sync = time.Since(began)
	return nil
}

func (m *mark) Close() error { return m.file.Close() }

func encodeSlot(m marks, gen uint64) []byte {
	be := binary.BigEndian
	buf := be.AppendUint32(make([]byte, 0, slotSize), markMagic)
	for _, v := range append([]uint64{gen, m.first, m.last, m.term}, m.stable[:]...) {
		buf = be.AppendUint64(buf, v)
	}
	return be.AppendUint32(buf, crc32.Checksum(buf, castagnoli))
}

func decodeSlot(buf []byte) (m marks, gen uint64, ok bool) {
	be := binary.BigEndian
	sum := len(buf) - 4
	if be.Uint32(buf) != markMagic || be.Uint32(buf[sum:]) != crc32.Checksum(buf[:sum], castagnoli) {
		return marks{}, 0, false
	}
	m.first = be.Uint64(buf[12:])
	m.last = be.Uint64(buf[20:])
	m.term = be.Uint64(buf[28:])
	for i := range m.stable {
		m.stable[i] = be.Uint64(buf[36+8*i:])
	}
	return m, be.Uint64(buf[4:]), true
}

func encodePage(m marks, vals values, gen uint64) ([]byte, error) {
	be := binary.BigEndian
	page := be.AppendUint64(encodeSlot(m, gen), gen)
	for i, v := range vals {
		// The margin leaves room for the length fields and the checksum.
		if len(page)+len(v) > slotStep-64 {
			return nil, stream.Errorf(stream.Invalid, "raftfsm.Set", "the value of %s has %d bytes", stableKeys[i], len(v))
		}
		page = append(be.AppendUint16(page, uint16(len(v))), v...)
	}
	return be.AppendUint32(page, crc32.Checksum(page, castagnoli)), nil
}

// decodePage decodes a page. The values are nil if a previous release wrote the
// page.
func decodePage(page []byte) (m marks, vals values, gen uint64, ok bool) {
	be := binary.BigEndian
	m, gen, ok = decodeSlot(page[:slotSize])
	if !ok || be.Uint64(page[slotSize:]) != gen {
		return m, vals, gen, ok
	}
	at := slotSize + 8
	for i := range vals {
		size := int(be.Uint16(page[at:]))
		at += 2
		// The next length field, or the checksum, must still be inside the page.
		if at+size > len(page)-8 {
			return m, values{}, gen, false
		}
		if size > 0 {
			vals[i] = page[at : at+size : at+size]
		}
		at += size
	}
	return m, vals, gen, be.Uint32(page[at:]) == crc32.Checksum(page[:at], castagnoli)
}
