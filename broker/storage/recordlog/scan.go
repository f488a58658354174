package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// journalScan reads all frames from the manifest's first journal file on. A frame is one write of the
// journal; frame.go has its layout.
//
// An invalid frame is either a torn write, which was never acknowledged, or corruption of durable
// data (I13). Each frame records up to which frame the journal was durable. So at the first invalid
// frame, the scan searches all later pages for frames. The invalid frame was durable if one of them,
// the file END, or a run of bad sectors says so. Otherwise it is torn, and the journal ends before it.
type journalScan struct {
	uuid  [16]byte
	files []scanFile

	// onFrame receives each frame in order. The frame is valid only during the
	// call.
	onFrame func(f *scannedFrame)
	// onLost receives each run of durable frames that are wholly unreadable. bytes
	// estimates the size of the run.
	onLost func(first, last uint64, file string, pos, bytes int64)

	report   *RecoveryReport
	cands    map[uint64]candidate // frames that search found, by number
	searched bool                 // whether search has run
	probed   bool                 // whether probeEnd has run
	synced   uint64               // highest frame that a later frame records as durable
	end      journalEnd
	blind    bool // the page after the last frame is unreadable
}

// scanFile is a journal file, with a buffer for the part that was read last.
type scanFile struct {
	seq    uint64
	name   string
	size   int64
	file   vfs.File
	buf    []byte
	bufPos int64

	failed    error          // the first read error
	bad       map[int64]bool // positions of the pages whose read has failed
	shortened bool           // the file is shorter than size
}

// candidate is a frame that search has found after an invalid one.
type candidate struct {
	file int // index in journalScan.files
	pos  int64
	h    head

	tailOnly bool // the head is damaged
}

// scannedFrame is a frame with a readable directory. Its batches may be damaged.
type scannedFrame struct {
	h       head
	file    *scanFile
	pos     int64
	entries []entry
	batches []stream.Batch // one per entry; nil if the entry has no valid batch
	corrupt bool
}

// at returns n bytes at pos, or fewer at the end of the file. Unreadable blocks
// appear as zeros.
func (f *scanFile) at(pos int64, n int) []byte {
	n = int(min(int64(n), f.size-pos))
	if n <= 0 {
		return nil
	}
	if at := pos - f.bufPos; at < 0 || at+int64(n) > int64(len(f.buf)) {
		size := min(max(int64(n), zeroChunk), f.size-pos)
		if int64(cap(f.buf)) < size {
			f.buf = alignedBuffer(int(size))
		}
		f.buf, f.bufPos = f.buf[:size], pos
		f.fill()
	}
	at := pos - f.bufPos
	return f.buf[at : at+int64(n)]
}

// fill reads buf, and notes the pages that are unreadable.
func (f *scanFile) fill() {
	if _, err := f.file.ReadAt(f.buf, f.bufPos); err == nil {
		return
	}
	pos := f.bufPos
	for page := range slices.Chunk(f.buf, pageSize) {
		if err := vfs.ReadBlocks(f.file, page, pos); err != nil {
			f.failed, f.bad[pos] = cmp.Or(f.failed, err), true
		}
		pos += pageSize
	}
}

// unsure returns a read error without which walk might have found more (I27). A bad page matters only if it is where the next
// frame would begin, at the start of a file, or in a journal with a corrupt or torn frame.
func (s *journalScan) unsure() error {
	for _, f := range s.files {
		if f.failed != nil && (s.blind || f.bad[0] || s.report.CorruptFrames+s.report.TornFrames > 0) {
			return f.failed
		}
	}
	return nil
}

// onlySectors reports whether at most a quarter of each file was unreadable. Otherwise the whole device is failing or detached.
func (s *journalScan) onlySectors() bool {
	return !slices.ContainsFunc(s.files, func(f scanFile) bool { return int64(len(f.bad))*pageSize > f.size/4 })
}

// skipped reports whether the missing frames before frame to never existed. That is so if an earlier start could read nothing
// of the journal, counted each page as a lost frame, and continued in a new file with frame to. The signs are that frame to
// begins a file, names no previous checksum, and has the number of the journal's first frame, first, plus the number of pages
// in all earlier files.
func (s *journalScan) skipped(first, to uint64) bool {
	c, found := s.cands[to]
	for _, f := range s.files[:c.file] {
		if f.failed != nil {
			return false
		}
		first += uint64(f.size / pageSize)
	}
	return found && c.pos == 0 && c.h.prev == 0 && first == to
}

// checkJournalID returns an error if the head shows that the file belongs to
// another journal.
func (s *journalScan) checkJournalID(h *head, f *scanFile) error {
	if h.uuid != s.uuid && h.file == f.seq {
		return stream.Errorf(stream.Invalid, "recordlog.Open", "%s belongs to another journal: do not mix files from different data directories", f.name)
	}
	return nil
}

// head reads the head at pos in file i, and reports whether it is a valid head
// of the given frame.
func (s *journalScan) head(i int, pos int64, frame uint64) (head, bool, error) {
	f := &s.files[i]
	h, ok, newer := getHead(f.at(pos, headSize), headMagic)
	if pos > 0 && h.uuid != s.uuid {
		return h, false, nil // old records in a reused file can look like a head
	}
	if newer {
		return h, false, stream.Errorf(stream.Unavailable, "recordlog.Open", "%s was written by a newer shardstream: run that version", f.name)
	}
	if !ok {
		return h, false, nil
	}
	if err := s.checkJournalID(&h, f); err != nil {
		return h, false, err
	}
	return h, h.uuid == s.uuid && h.file == f.seq && h.frame == frame && pos+int64(h.length) <= f.size, nil
}

// read returns the frame that h describes, or nil if both directories are
// damaged.
func (s *journalScan) read(i int, pos int64, h head) *scannedFrame {
	f := &s.files[i]
	bytes := f.at(pos, int(h.length))
	fr := &scannedFrame{h: h, file: f, pos: pos}
	var ok bool
	if fr.entries, ok = h.directory(bytes); !ok {
		return nil
	}
	fr.batches = make([]stream.Batch, len(fr.entries))
	var u unpacker
	for n := range fr.entries {
		e := &fr.entries[n]
		if e.typ != entryAppend {
			continue
		}
		b, err := h.batch(bytes, e, &u)
		if err != nil {
			fr.corrupt = true
			continue
		}
		fr.batches[n] = b
	}
	return fr
}

// walk visits all frames in order, beginning with frame number first. It returns the number and the checksum of the last frame.
//
// Each iteration handles frame number next, in three steps:
//   - Find the frame: at the current position, where search has seen it, or at the start of the next file. Its head must name
//     the checksum of the previous frame, unless that frame was corrupt or lost.
//   - If the frame is missing or corrupt, decide whether it was durable. The evidence is, in this order: later frames (search),
//     bad sectors (probeEnd), and the file END (believeEnd). Without evidence, the frame is torn, and the walk ends.
//   - Pass the frame to onFrame. If its directory is unreadable, pass it to onLost instead, with all missing frames up to the
//     next one that search has found.
func (s *journalScan) walk(first uint64) (last uint64, lastCRC uint32, err error) {
	i, pos := 0, int64(0) // the file and the position at which frame next should begin
	next := first
	var prev uint32
	chained := false // whether prev is the checksum of frame next-1
	covered := false // whether the last frame had no batches, as at the end of a run
	for i < len(s.files) {
		h, ok, err := s.head(i, pos, next)
		if err != nil {
			return 0, 0, err
		}
		c, seen := s.cands[next]
		if seen {
			i, pos = c.file, c.pos
			h, ok = c.h, true
		}
		ok = ok && (!chained || h.prev == prev)
		if after, found := s.cands[next+1]; found && after.h.prev != h.crc {
			ok = false // an earlier recovery removed this frame, and its replacement is lost
		}
		var fr *scannedFrame
		if ok {
			fr = s.read(i, pos, h)
		}
		// If the next file begins with the same frame number, an earlier recovery
		// replaced this frame. Use the replacement, even if this frame is readable.
		if i+1 < len(s.files) {
			h2, ok2, err := s.head(i+1, 0, next)
			if err != nil {
				return 0, 0, err
			}
			if ok2 && (!chained || h2.prev == prev) {
				if fr2 := s.read(i+1, 0, h2); fr2 != nil && !fr2.corrupt {
					i, pos = i+1, 0
					h, fr = h2, fr2
				}
			}
		}
		if fr == nil || fr.corrupt {
			if !s.searched {
				s.search(i, pos, next)
				// Retry if the search found this frame's tail, or its replacement in a
				// later file.
				if _, seen := s.cands[next]; seen {
					continue
				}
			}
			if next > s.synced && !s.probed {
				s.probeEnd(i, pos, next, ok, h)
			}
			if next > s.synced && next <= s.end.frame {
				s.believeEnd()
			}
			if wasDurable := next <= s.synced; !wasDurable {
				s.blind = s.files[i].bad[pos]
				s.reportTorn(i, pos, ok, h, fr)
				break
			}
		}
		switch {
		case fr == nil:
			// The frame was durable, but even its directory is lost.
			to := s.nextCandidate(next)
			if covered && !ok && s.skipped(first, to) {
				last, next = to-1, to
				chained = false
				continue
			}
			// The lost frames reach the journal's end. END has the checksum to which the next frame must be chained.
			if to-1 == s.end.last && s.end.crc != 0 {
				lastCRC = s.end.crc
			}
			s.report.CorruptFrames += int(to - next)
			s.reportLost(i, pos, next, to)
			// Never reuse the number of a lost frame. The next recovery would find the
			// new frame and overlook the loss.
			last, next = to-1, to
			chained = false
			continue
		case fr.corrupt:
			s.report.CorruptFrames++
			s.report.corruptFiles = append(s.report.corruptFiles, s.files[i].seq)
		case seen && c.tailOnly:
			s.report.RepairedFrames++
			s.report.corruptFiles = append(s.report.corruptFiles, s.files[i].seq)
		}
		s.onFrame(fr)
		pos += int64(h.length)
		prev, chained = h.crc, !fr.corrupt
		covered = !slices.ContainsFunc(fr.entries, func(e entry) bool { return e.typ == entryAppend })
		last, lastCRC = next, h.crc
		next++
	}
	return max(last, first-1), lastCRC, nil
}

// probeEnd looks for bad sectors where the journal seems to end: at or after frame next, and at the start of later files. Each
// unreadable page may be a frame. If frame next may have a successor, all these frames count as durable (I13), because the
// writer begins a frame only after the previous one is durable. hasHead means that h is the valid head of frame next.
func (s *journalScan) probeEnd(i int, pos int64, next uint64, hasHead bool, h head) {
	s.probed = true
	frames := uint64(0)
	if hasHead {
		frames, pos = 1, pos+int64(h.length)
	}
	for _, f := range s.files[i:] {
		for ; f.bad[pos]; pos += pageSize {
			frames++
		}
		pos = 0
	}
	if frames > 1 {
		s.synced = next + frames - 1
	}
}

// reportLost calls onLost for each file that may have a part of the lost frames [from, to). The
// frames begin at pos in file i.
func (s *journalScan) reportLost(i int, pos int64, from, to uint64) {
	end, found := s.cands[to]
	if !found {
		end = candidate{file: len(s.files)}
	}
	beginsBeforeEnd := func(file int) bool { return file < end.file || (file == end.file && end.pos > 0) }
	for first := i; i == first || beginsBeforeEnd(i); i, pos = i+1, 0 {
		f := &s.files[i]
		size := f.size - pos
		if i == end.file {
			size = end.pos - pos
		}
		s.report.corruptFiles = append(s.report.corruptFiles, f.seq)
		s.onLost(from, to-1, f.name, pos, size)
	}
}

// reportTorn notes a torn frame, and its invalid batches, in the report. ok means that h is its head.
func (s *journalScan) reportTorn(i int, pos int64, ok bool, h head, fr *scannedFrame) {
	if !ok {
		return // no frame begins here, so the journal ends cleanly
	}
	s.report.TornFrames++
	s.report.TornBytes += int64(h.length)
	s.report.TornFile, s.report.TornPos = s.files[i].name, pos
	if fr != nil {
		for n, e := range fr.entries {
			if e.typ == entryAppend && fr.batches[n] == nil {
				s.report.Torn = append(s.report.Torn, fmt.Sprintf("%s %s", e.key, stream.OffsetRange{Start: e.base, End: e.end}))
			}
		}
	}
}

// nextCandidate returns the number of the first known frame after a lost one, or else the number
// after the last durable frame.
func (s *journalScan) nextCandidate(after uint64) uint64 {
	best := s.synced + 1
	for n := range s.cands {
		if n > after {
			best = min(best, n)
		}
	}
	return best
}

// search collects the frames from the first bad frame on. It checks every
// remaining page for a head at its start and a tail at its end.
func (s *journalScan) search(i int, pos int64, next uint64) {
	s.searched = true
	s.cands = map[uint64]candidate{}
	for ; i < len(s.files); i++ {
		f := &s.files[i]
		for ; pos+pageSize <= f.size; pos += pageSize {
			page := f.at(pos, pageSize)
			for _, tail := range [2]bool{false, true} {
				at, magic := page, uint32(headMagic)
				if tail {
					at, magic = page[pageSize-headSize:], tailMagic
				}
				h, ok, _ := getHead(at, magic)
				if !ok || h.uuid != s.uuid || h.file != f.seq || h.frame < next {
					continue
				}
				start := pos
				if tail {
					start = pos + pageSize - int64(h.length)
				}
				if start < 0 || start+int64(h.length) > f.size {
					continue
				}
				s.synced = max(s.synced, h.synced)
				// If two frames have the same number, prefer the frame in the later file, which
				// replaced a torn frame.
				if c, seen := s.cands[h.frame]; !seen || c.file < i || !tail {
					s.cands[h.frame] = candidate{i, start, h, tail}
				}
			}
		}
		pos = 0
	}
}

// openScan opens the journal files from first on. If sync is set, it syncs each
// file and drops it from the page cache. The cache may hold writes of a killed
// process that never reached the disk.
func openScan(fsys vfs.FS, dir string, uuid [16]byte, first uint64, sync bool) (s *journalScan, err error) {
	s = &journalScan{uuid: uuid, report: &RecoveryReport{}, end: readEnd(fsys, dir, uuid)}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	entries, err := fsys.List(dir)
	if err != nil {
		return s, err
	}
	newest := first
	for _, e := range entries {
		if seq, ok := parseJournalName(e.Name); ok && seq >= first {
			size := e.Size / pageSize * pageSize
			s.files = append(s.files, scanFile{seq: seq, name: path.Join(dir, e.Name), size: size, bad: map[int64]bool{}})
		} else if seq, ok := parseMarkerName(e.Name); ok {
			newest = max(newest, seq)
		}
	}
	slices.SortFunc(s.files, func(a, b scanFile) int { return cmp.Compare(a.seq, b.seq) })
	if first+uint64(len(s.files)) <= newest {
		s.files = append(s.files, scanFile{}) // makes the loop report a file as missing
	}
	for i := range s.files {
		f := &s.files[i]
		want := first + uint64(i)
		if f.seq != want || f.size == 0 {
			return s, stream.Errorf(stream.Corrupt, "recordlog.Open", "%s is missing or empty: put it back, or restore the directory from a backup; "+
				"if other brokers have the records, start with an empty directory", path.Join(dir, journalName(want)))
		}
		mode := vfs.ReadOnly
		if sync {
			mode = vfs.Write
		}
		if f.file, err = fsys.Open(f.name, mode); err != nil {
			return s, err
		}
		if sync {
			if err := f.file.Sync(); err != nil {
				return s, err
			}
			f.file.DropCache()
		}
	}
	return s, nil
}

func (s *journalScan) close() (err error) {
	for i := range s.files {
		if f := s.files[i].file; f != nil {
			err = errors.Join(err, f.Close())
			s.files[i].file = nil
		}
	}
	return err
}
