package rpc

import (
	"runtime"
	"slices"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// Held is a message to send whose memory is reserved. A send only queues a message, and a slow receiver leaves it there. So
// the codec calls Release when gRPC has dropped the bytes.
type Held struct {
	Message any
	Release func()
	Space   *Space // if not nil, it may contain the message's batches, and the codec returns it
}

// minHeld is the size below which a message is not worth following.
const minHeld = 16 << 10

func (c codec) marshalHeld(h Held) (mem.BufferSlice, error) {
	release := h.Release
	switch {
	case h.Space.size() == 0:
	case h.canSendFromSpace():
		release = func() {
			h.Space.Return()
			h.Release()
		}
	default:
		c.mustCopy = true
		defer h.Space.Return()
	}
	parts, err := c.Marshal(h.Message)
	for i, part := range slices.Backward(parts) {
		if parts.Len() < minHeld || mem.IsBelowBufferPoolingThreshold(part.Len()) {
			continue
		}
		r := &releaser{part: part, release: sync.OnceFunc(release)}
		r.cleanup = runtime.AddCleanup(r, func(release func()) { release() }, r.release) // a broken connection may not free its queue
		parts[i] = mem.NewBuffer(new(part.ReadOnlyData()), r)
		return parts, err
	}
	release()
	return parts, err
}

// canSendFromSpace reports whether gRPC may queue the batches without a copy. It must report the release of the last batch,
// because another read then overwrites all of them. And a slow receiver must not hold much more memory than its message.
func (h Held) canSendFromSpace() bool {
	r, ok := h.Message.(*pb.ReadResponse)
	if !ok {
		return false
	}
	size := proto.Size(r)
	return hasLargeBatches(r, size) && len(r.Batches[len(r.Batches)-1]) >= minHeld && h.Space.size() <= 2*size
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
