package rpc

import (
	"math/bits"
	"sync"
)

var buffers pool

// pool holds buffers whose capacity is 1<<index. It does not clear them, because gRPC and the codec
// overwrite every byte that they use.
type pool [bits.UintSize]sync.Pool

// Get returns a buffer of this length, from the smallest class that is large enough.
func (p *pool) Get(length int) *[]byte {
	class := bits.Len(uint(max(length, 1) - 1))
	b, ok := p[class].Get().(*[]byte)
	if !ok {
		b = new(make([]byte, 1<<class))
	}
	*b = (*b)[:length]
	return b
}

// Put rounds the capacity down to a class, so that a buffer of any origin is large enough for each Get from that class.
func (p *pool) Put(b *[]byte) {
	if cap(*b) > 0 {
		p[bits.Len(uint(cap(*b)))-1].Put(b)
	}
}
