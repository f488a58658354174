package iosched

import (
	"context"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
)

// File returns a file whose reads, writes and syncs wait for admission. Reads from the page cache do not wait.
func (s *Scheduler) File(f vfs.File, class Class) vfs.File {
	return s.FileOf(context.Background(), 0, f, class)
}

// FileOf is like File, but its operations fail with ErrCanceled if they need the disk after ctx has ended. Within a class,
// owners get equal bytes, however many callers each has.
func (s *Scheduler) FileOf(ctx context.Context, owner uint64, f vfs.File, class Class) vfs.File {
	return file{f, ctx, s, class, owner}
}

type file struct {
	vfs.File
	ctx       context.Context
	scheduler *Scheduler
	class     Class
	owner     uint64
}

func (f file) ReadAt(b []byte, pos int64) (int, error) {
	cached := vfs.Cached(f.File, pos, len(b))
	if cached > 0 {
		if n, err := f.File.ReadAt(b[:cached], pos); err != nil {
			return n, err
		}
	}
	n, err := f.inSlices(f.File.ReadAt, b[cached:], pos+int64(cached))
	return cached + n, err
}

func (f file) WriteAt(b []byte, pos int64) (int, error) { return f.inSlices(f.File.WriteAt, b, pos) }

// syncCost stands for the small writes that are still in the page cache, and for the file system's metadata.
const syncCost = 128 << 10

func (f file) Sync() error {
	done, err := f.scheduler.admit(f.ctx, &request{class: f.class, owner: f.owner, cost: syncCost, began: time.Now()})
	if err != nil {
		return err
	}
	defer done()
	return f.File.Sync()
}

func (f file) inSlices(transfer func([]byte, int64) (int, error), b []byte, pos int64) (total int, _ error) {
	began := time.Now()
	for total < len(b) {
		size := min(len(b)-total, f.scheduler.SliceOf(f.owner, f.class))
		done, err := f.scheduler.admit(f.ctx, &request{class: f.class, owner: f.owner, cost: size, began: began})
		if err != nil {
			return total, err
		}
		n, err := transfer(b[total:total+size], pos+int64(total))
		done()
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
