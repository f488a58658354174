package rpc

import (
	"runtime"
	"slices"
	"sync"

	"google.golang.org/grpc/mem"
)

// Held is a message to send whose memory is reserved. A send only queues a message, and a slow receiver leaves it there. So
// the codec calls Release when gRPC has dropped the bytes.
type Held struct {
	Message any
	Release func()
}

// minHeld is the size below which a message is not worth following.
const minHeld = 16 << 10

func (c codec) marshalHeld(h Held) (mem.BufferSlice, error) {
	parts, err := c.Marshal(h.Message)
	for i, part := range slices.Backward(parts) {
		if parts.Len() < minHeld || mem.IsBelowBufferPoolingThreshold(part.Len()) {
			continue
		}
		r := &releaser{part: part, release: sync.OnceFunc(h.Release)}
		r.cleanup = runtime.AddCleanup(r, func(release func()) { release() }, r.release) // a broken connection may not free its queue
		parts[i] = mem.NewBuffer(new(part.ReadOnlyData()), r)
		return parts, err
	}
	h.Release()
	return parts, err
}

// A releaser poses as the pool of one buffer, to learn when gRPC frees it.
type releaser struct {
	mem.NopBufferPool
	part    mem.Buffer
	release func()
	cleanup runtime.Cleanup
}

func (r *releaser) Put(*[]byte) {
	r.cleanup.Stop()
	r.part.Free()
	r.release()
}
