package rpc

import (
	"runtime"
	"slices"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// Held is a message to send, for which the sender has reserved memory from a budget. A send only queues the message, and a slow
// receiver leaves it in that queue. So the sender can't release the reservation when the send returns. The codec calls Release
// instead, when gRPC has dropped the bytes.
type Held struct {
	Message any
	Release func()
	Space   *Space // if not nil, it may contain the message's batches, and the codec returns it
}

// minHeld is the size below which a message's reservation is released at once, because tracking it is not worth the cost.
const minHeld = 16 << 10

// marshalHeld encodes a Held message, and arranges for its release.
//
// gRPC has no callback for a sent message, but it returns each buffer to the buffer's pool. So marshalHeld wraps one buffer of
// the result with a releaser as its pool. It chooses the last one that is large enough for gRPC to pool, because gRPC sends the
// buffers in order. Without such a buffer, it releases at once.
//
// Batches in a Space are either sent from there, and the Space is returned with the release, or are copied, and the Space is
// returned at once.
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

// canSendFromSpace reports whether gRPC may queue the batches without a copy. The last batch must be large enough to carry the
// releaser, because the next read overwrites the Space once it is returned. The Space must also be at most twice as large as the
// message, so that a slow receiver does not hold much more memory than its message needs.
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
