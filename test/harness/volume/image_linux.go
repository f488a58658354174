package volume

import (
	"os"
	"runtime"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	capacity   = 64 << 30  // bytes; only the written blocks take memory
	maxRequest = 256 << 10 // bytes that count as one I/O operation, as on Amazon EBS
	queueDepth = 64
)

// An image is a FUSE file system whose root is a single file.
type image struct {
	fuse.RawFileSystem
	queue *queue
	data  []byte
}

// mountImage creates a file, and mounts an image on it. The image's memory lasts as long as the process.
func mountImage(file string, q *queue) (*fuse.Server, error) {
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return nil, err
	}
	data, err := unix.Mmap(-1, 0, capacity, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, err
	}
	server, err := fuse.NewServer(&image{fuse.NewDefaultRawFileSystem(), q, data}, file, &fuse.MountOptions{
		Name: "volume", DirectMountStrict: true, AllowOther: true, DisableXAttrs: true, DisableSplice: true,
		MaxWrite: 2 * maxRequest, MaxBackground: 2 * queueDepth, ExtraCapabilities: fuse.CAP_ASYNC_DIO,
	})
	// Requests wait in system calls, and must not delay each other until the Go scheduler notices that.
	runtime.GOMAXPROCS(16)
	return server, err
}

func (*image) GetAttr(_ <-chan struct{}, _ *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Mode: fuse.S_IFREG | 0o600, Nlink: 1, Size: capacity}
	out.SetTimeout(time.Hour)
	return fuse.OK
}

func (*image) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	return fuse.OK
}

func (m *image) Read(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
	sleepUntil(m.queue.add(time.Now(), int(in.Size)))
	return fuse.ReadResultData(m.data[in.Offset:][:in.Size]), fuse.OK
}

func (m *image) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	completion := m.queue.add(time.Now(), len(data))
	n := copy(m.data[in.Offset:], data)
	sleepUntil(completion)
	return uint32(n), fuse.OK
}

// sleepUntil avoids time.Sleep, which can be a millisecond late.
func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		pause := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&pause, nil) // the loop continues after an interruption
	}
}
