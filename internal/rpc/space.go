package rpc

import "google.golang.org/grpc"

// maxSpaceBuffers bounds the pooled buffers that a Space holds, because a read that skips corrupt data asks for many. Beyond the
// bound, Take allocates ordinary memory.
const maxSpaceBuffers = 4

// A Space is pooled memory into which a broker reads its disk. Such reads cause no garbage collections,
// which would delay puts. As an option of a Read, it reaches only a broker in the same process. Its owner
// must not use the response's batches after Return. The zero value is ready to use.
type Space struct {
	grpc.EmptyCallOption
	loan Loan
}

// SpaceOf returns the Space among a call's options, or nil.
func SpaceOf(options []grpc.CallOption) *Space {
	for _, o := range options {
		if s, ok := o.(*Space); ok {
			return s
		}
	}
	return nil
}

// Take returns n bytes, which the caller must overwrite. A nil Space returns new memory.
func (s *Space) Take(n int) []byte {
	if s == nil || len(s.loan.taken) == maxSpaceBuffers {
		return make([]byte, n)
	}
	return s.loan.Take(n)
}

// size returns the bytes that the space has taken from the pool.
func (s *Space) size() (bytes int) {
	if s == nil {
		return 0
	}
	for _, b := range s.loan.taken {
		bytes += cap(*b)
	}
	return bytes
}

// Return returns the memory to the pool.
func (s *Space) Return() { s.loan.Return() }
