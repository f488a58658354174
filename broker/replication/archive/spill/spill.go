// Package spill keeps downloaded chunks in temporary files while readers need them. The files only borrow free disk
// space: a start deletes them.
package spill

import (
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"sort"
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// Name is the name of the folder in a data directory.
const Name = "archive-cache"

const (
	// blockBytes is the size at which a block is complete. Readers read whole blocks.
	blockBytes = 128 << 10
	// readsAtOnce limits the memory of reads that no budget covers yet.
	readsAtOnce = 4
	// pauseAfterError is how long a folder takes no files after an error of its disk.
	pauseAfterError = time.Minute
	filePattern     = "*.chunk"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Folder holds the files. A nil Folder has no room.
type Folder struct {
	// IO admits the reads and writes. The owner may replace it before the first Write.
	IO *iosched.Scheduler

	path           string
	limit, reserve int64
	logger         *slog.Logger
	reading        chan struct{} // has one element per running read
	written        atomic.Int64  // bytes of complete files
	writing        atomic.Int64  // bytes of the other files
	failedAt       atomic.Pointer[time.Time]
}

// Open returns the folder of a data directory, and deletes the files of an earlier process. The files take at most limit
// bytes, and at most half of the space that would otherwise be free above reserve.
func Open(dataDir string, limit, reserve int64, logger *slog.Logger) *Folder {
	f := &Folder{path: filepath.Join(dataDir, Name), limit: limit, reserve: reserve, logger: logger, reading: make(chan struct{}, readsAtOnce)}
	f.IO = iosched.New(func() bool { return false })
	entries, _ := os.ReadDir(f.path) // the first file creates the folder
	for _, e := range entries {
		if ours, _ := filepath.Match(filePattern, e.Name()); ours {
			f.remove(filepath.Join(f.path, e.Name()))
		}
	}
	return f
}

// Bytes returns the size of all files.
func (f *Folder) Bytes() int64 {
	if f == nil {
		return 0
	}
	return f.written.Load()
}

// BytesOn returns the size of the files on the file system of dir.
func (f *Folder) BytesOn(dir string) int64 {
	if f.Bytes() == 0 {
		return 0
	}
	own, ownErr := vfs.Disk{}.Device(f.path)
	other, otherErr := vfs.Disk{}.Device(dir)
	if ownErr != nil || otherErr != nil || own != other {
		return 0
	}
	return f.Bytes()
}

// Room returns how many more bytes the files may take. If that is negative, the owner must remove files. The files' own bytes
// count as free, so that the limit of half the space does not shrink as the files grow.
func (f *Folder) Room() int64 {
	if f == nil {
		return 0
	}
	free, err := vfs.Disk{}.Free(f.path)
	if err != nil {
		free, _ = vfs.Disk{}.Free(filepath.Dir(f.path)) // after another error, there is no room
	}
	written := f.written.Load()
	return min(f.limit, (free+written-f.reserve)/2) - written - f.writing.Load()
}

func (f *Folder) fail(err error) {
	if !f.isPaused() {
		f.failedAt.Store(new(time.Now()))
		f.logger.Warn("the archive's disk cache fails, so readers use only memory for a minute", "error", err)
	}
}

func (f *Folder) isPaused() bool {
	at := f.failedAt.Load()
	return at != nil && time.Since(*at) < pauseAfterError
}

func (f *Folder) remove(path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		f.fail(err)
	}
}

// File has the batches of one chunk. Its index is only in memory.
type File struct {
	folder *Folder
	path   string
	size   int64
	blocks []block
}

// block is a run of whole batches. end and lastMs describe its last batch.
type block struct {
	pos    int64
	size   int
	crc    uint32
	end    stream.Offset
	lastMs int64
}

// Write stores verified batches. It returns nil if there is no room, or the disk fails.
func (f *Folder) Write(batches []stream.Batch) *File {
	if f == nil || f.isPaused() {
		return nil
	}
	file := &File{folder: f}
	for _, b := range batches {
		file.size += int64(len(b))
	}
	f.writing.Add(file.size)
	defer f.writing.Add(-file.size)
	if f.Room() < 0 {
		return nil
	}
	if err := file.write(batches); err != nil {
		f.fail(err)
		f.remove(file.path)
		return nil
	}
	f.written.Add(file.size)
	return file
}

func (f *File) write(batches []stream.Batch) (err error) {
	if err := (vfs.Disk{}).Mkdir(f.folder.path); err != nil {
		return err
	}
	out, err := os.CreateTemp(f.folder.path, filePattern)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	f.path = out.Name()
	var pos, synced int64
	var content []byte
	for i, b := range batches {
		content = append(content, b...)
		if len(content) < blockBytes && i < len(batches)-1 {
			continue
		}
		if _, err := out.Write(content); err != nil {
			return err
		}
		f.blocks = append(f.blocks, block{pos, len(content), crc32.Checksum(content, castagnoli), b.End(), b.Arrival()})
		pos += int64(len(content))
		content = content[:0]
		if unsynced := int(pos - synced); unsynced >= f.folder.IO.Slice(iosched.Replay) || pos == f.size {
			if err := f.folder.sync(out, unsynced); err != nil {
				return err
			}
			synced = pos
		}
	}
	return nil
}

// sync writes a slice from the page cache to the disk, although no file must be durable. Otherwise the kernel would collect
// gigabytes and write them at once, while the journal and Raft wait for their syncs.
func (f *Folder) sync(out *os.File, bytes int) error {
	done := f.IO.Admit(iosched.Replay, bytes)
	defer done()
	return out.Sync()
}

// Size returns the file's size in bytes.
func (f *File) Size() int64 { return f.size }

// Remove deletes the file. It must be called once. Later reads fail.
func (f *File) Remove() {
	f.folder.written.Add(-f.size)
	f.folder.remove(f.path)
}

// Start reports whether a reader wants a batch with an end and an arrival time. If so, it must want all later batches too.
type Start func(end stream.Offset, arrivalMs int64) bool

// Batches returns the wanted batches in order, and verifies their checksums (I14). An error ends the sequence.
func (f *File) Batches(wants Start) iter.Seq2[stream.Batch, error] {
	return func(yield func(stream.Batch, error) bool) {
		f.folder.reading <- struct{}{}
		defer func() { <-f.folder.reading }()
		err := f.read(wants, yield)
		if err == nil {
			return
		}
		if !errors.Is(err, os.ErrNotExist) {
			f.folder.fail(err)
		}
		yield(nil, err)
	}
}

func (f *File) read(wants Start, yield func(stream.Batch, error) bool) error {
	in, err := vfs.Disk{}.Open(f.path, vfs.NoReadahead)
	if err != nil {
		return err
	}
	defer in.Close()
	first := sort.Search(len(f.blocks), func(i int) bool { return wants(f.blocks[i].end, f.blocks[i].lastMs) })
	for _, block := range f.blocks[first:] {
		content := make([]byte, block.size)
		if _, err := f.folder.IO.File(in, iosched.Replay).ReadAt(content, block.pos); err != nil {
			return err
		}
		if crc32.Checksum(content, castagnoli) != block.crc {
			return fmt.Errorf("%s is corrupt at byte %d", f.path, block.pos)
		}
		for len(content) > 0 {
			b, err := stream.CheckBatch(content)
			if err != nil {
				return err
			}
			if wants(b.End(), b.Arrival()) && !yield(b, nil) {
				return nil
			}
			content = content[len(b):]
		}
	}
	return nil
}
