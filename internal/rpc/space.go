package rpc

import "google.golang.org/grpc"

// maxSpaceBuffers bounds what a Space holds. A read that passes over damage asks for many buffers.
const maxSpaceBuffers = 4

// A Space is an option of a Read. A broker in the same process reads its disk into the space, and so
// causes no garbage collections, which would delay puts. Other brokers ignore the option. The caller
// must not use the answer's batches after Return. The zero value is ready to use.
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

// Return returns the memory to the pool.
func (s *Space) Return() { s.loan.Return() }
