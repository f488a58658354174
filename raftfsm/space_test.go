package raftfsm

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"
)

func TestFullDiskRepeatsWritesButNoSyncs_I15(t *testing.T) {
	again := Spender(func(write func() error) error {
		if write() == nil {
			return nil
		}
		return write()
	})
	full := func(op string) error { return &fs.PathError{Op: op, Path: boltFile, Err: syscall.ENOSPC} }
	for failure, want := range map[error]int{
		full("write"): 2,
		fmt.Errorf("file resize error: %s", full("truncate").Error()): 2,
		fmt.Errorf("file sync error: %s", full("sync").Error()):       1,
		full("sync"):   1,
		syscall.ENOSPC: 1, // from bbolt's fdatasync
	} {
		calls := 0
		if err := again.do(func() error { calls++; return failure }); err == nil || calls != want {
			t.Errorf("%v: %d calls, want %d; result: %v", failure, calls, want, err)
		}
	}
}
