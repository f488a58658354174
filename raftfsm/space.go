package raftfsm

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"syscall"
)

// Spender calls write. If write finds the disk full, the Spender may give up space that the node has reserved for this case, and
// call write again. So a node with a full disk can still commit the commands that free space (I30).
type Spender func(write func() error) error

// do calls write through the Spender, which may be nil, and returns the error of the last call. The Spender sees only errors
// after which a retry is safe. A failed sync is not among them, because the kernel may have dropped the unwritten data (I15).
func (spend Spender) do(write func() error) (err error) {
	if spend == nil {
		return write()
	}
	_ = spend(func() error {
		err = write()
		return repeatable(err)
	})
	return err
}

// repeatable returns the cause of a failed creation, write or resize, and nil for all other errors. bbolt
// rolls its transaction back after these errors.
func repeatable(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok && (e.Op == "write" || e.Op == "open") {
		return e.Err
	}
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT} { // bbolt keeps only the text of this error
		if text := err.Error(); strings.HasPrefix(text, "file resize error") && strings.HasSuffix(text, full.Error()) {
			return full
		}
	}
	return nil
}

// spendingWriter continues a write after its Spender has freed space.
type spendingWriter struct {
	to    io.Writer
	spend Spender
}

func (w spendingWriter) Write(p []byte) (written int, err error) {
	err = w.spend.do(func() error {
		n, err := w.to.Write(p[written:])
		written += n
		return err
	})
	return written, err
}
