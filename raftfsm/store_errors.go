package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"

	bolterrors "go.etcd.io/bbolt/errors"

	"shardstream/stream"
)

// This file tells corruption from failed file operations, which prove nothing about a file's content.

// trap runs f and gives its error a Kind. It also turns panics into errors:
// bbolt panics on a damaged page, and its memory map faults on an unreadable
// sector.
func trap(path string, f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(path, "%v", p)
		}
	}()
	if err = f(); err == nil {
		return nil
	}
	var ours *stream.Error
	if errors.As(err, &ours) || errors.Is(err, bolterrors.ErrTimeout) {
		return err
	}
	switch {
	case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum), errors.Is(err, bolterrors.ErrVersionMismatch),
		errors.Is(err, bolterrors.ErrIncompatibleValue): // damage turned a bucket into a value, or the reverse
		return corrupt(path, "%w", err)
	}
	return stream.Errorf(stream.Internal, "raftfsm", "%s: %w", path, err)
}

// corrupt returns an error of Kind Corrupt, unless the reason is a failed file operation.
func corrupt(path, format string, args ...any) error {
	return fileErrorOr(stream.Errorf(stream.Corrupt, "raftfsm", "%s is corrupt: %w", path, fmt.Errorf(format, args...)))
}

// fileErrorOr returns the failed file operation that caused err, or else err. A failed operation proves
// nothing about the file's content, and a broker gives up a disk whose metadata is corrupt (I27).
func fileErrorOr(err error) error {
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		return stream.Errorf(stream.Internal, "raftfsm", "%w", failed)
	}
	return err
}
