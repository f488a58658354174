package iosched

import "shardstream/broker/recordlog/vfs"

// File returns a file whose reads, writes and syncs wait for admission.
func (s *Scheduler) File(f vfs.File, class Class) vfs.File { return s.FileOf(0, f, class) }

// FileOf is like File. Within a class, owners take turns, however many callers each has.
func (s *Scheduler) FileOf(owner uint64, f vfs.File, class Class) vfs.File {
	return file{f, s, class, owner}
}

type file struct {
	vfs.File
	scheduler *Scheduler
	class     Class
	owner     uint64
}

func (f file) ReadAt(b []byte, pos int64) (int, error)  { return f.inSlices(f.File.ReadAt, b, pos) }
func (f file) WriteAt(b []byte, pos int64) (int, error) { return f.inSlices(f.File.WriteAt, b, pos) }

// syncCost stands for the small writes that are still in the page cache, and for the file system's metadata.
const syncCost = 128 << 10

func (f file) Sync() error {
	done := f.scheduler.admit(f.class, f.owner, syncCost)
	defer done()
	return f.File.Sync()
}

func (f file) inSlices(transfer func([]byte, int64) (int, error), b []byte, pos int64) (total int, _ error) {
	for total < len(b) {
		size := min(len(b)-total, f.scheduler.Slice(f.class))
		done := f.scheduler.admit(f.class, f.owner, size)
		n, err := transfer(b[total:total+size], pos+int64(total))
		done()
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
