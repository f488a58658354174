package recordlog

import (
	"errors"
	"hash/crc32"
	"path"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
)

// endName is the file that notes how far the journal has reached. Without it, a journal file that was
// cut off, zeroed or replaced by an older copy would seem to end cleanly (I13). The layout is:
//
//	journal uuid 16, frame 8, last 8, crc 4, file 8, size 8, CRC32C of all that
//
// The note is only a lower bound, so it may be stale, damaged or absent.
const endName = "END"

type journalEnd struct {
	frame uint64 // a durable frame that is not empty
	// After a clean stop, last and crc are the number and the checksum of the very last frame, even an empty one. Otherwise
	// they are frame and 0. If the journal's end is lost, recovery uses them to chain the next frame to the lost ones, so that
	// those count again if an operator puts the file back.
	last uint64
	crc  uint32
	file uint64 // the newest journal file
	size int64  // of that file
}

// runEndNotes notes the journal's end at each tick, apart from the writer and without a sync.
func (j *journal) runEndNotes(stop <-chan struct{}) {
	tick := time.NewTicker(j.log.cfg.noteEvery)
	defer tick.Stop()
	for noted := j.log.openedAt; ; {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		if end := j.end(); end.frame > noted && j.noteEnd(end, false) {
			noted = end.frame
		}
	}
}

// noteLastEnd durably notes the journal's end, after the writer has ended.
func (j *journal) noteLastEnd() {
	if end := j.end(); end.frame > j.log.openedAt {
		end.last, end.crc = j.frame, j.prev
		j.noteEnd(end, true)
	}
}

func (j *journal) end() journalEnd {
	j.mu.Lock()
	defer j.mu.Unlock()
	f := j.files[len(j.files)-1]
	return journalEnd{frame: j.durable, last: j.durable, file: f.seq, size: f.size}
}

// noteEnd reports whether it has written the note. On a full disk, the previous note stays.
func (j *journal) noteEnd(end journalEnd, sync bool) bool {
	if j.err() != nil {
		return false
	}
	l, e := j.log, encoder{append([]byte(nil), j.uuid[:]...)}
	e.u64(end.frame)
	e.u64(end.last)
	e.u32(end.crc)
	e.u64(end.file)
	e.u64(uint64(end.size))
	e.u32(crc32.Checksum(e.b, castagnoli))
	f, err := l.fs.Open(path.Join(l.journalDir(), endName), vfs.Create|vfs.Write)
	if err == nil {
		// Write a whole page, so that the kernel need not read a sector that may be bad.
		if _, err = f.WriteAt(append(e.b, make([]byte, pageSize-len(e.b))...), 0); err == nil && sync {
			err = errors.Join(f.Sync(), l.fs.SyncDir(l.journalDir()))
		}
		err = errors.Join(err, f.Close())
	}
	return l.mustNotFail(err) == nil
}

// readEnd returns the zero value if the journal has no valid note.
func readEnd(fsys vfs.FS, dir string, uuid [16]byte) journalEnd {
	b, _ := readFile(fsys, path.Join(dir, endName))
	d := decoder{b: b}
	of := [16]byte(d.take(16))
	end := journalEnd{d.u64(), d.u64(), d.u32(), d.u64(), int64(d.u64())}
	// The checksum covers the bytes that d has consumed so far.
	if sum := crc32.Checksum(b[:len(b)-len(d.b)], castagnoli); d.u32() != sum || d.bad || of != uuid {
		return journalEnd{}
	}
	return end
}

// believeEnd counts the frames up to the noted end as durable. It gives a shortened file its size
// back, because the size limits how many records the lost frames had (I4).
func (s *journalScan) believeEnd() {
	s.synced = s.end.last
	for i := range s.files {
		if f := &s.files[i]; f.seq == s.end.file && f.size < s.end.size {
			f.size, f.shortened = s.end.size, true
		}
	}
}
