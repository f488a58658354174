//go:build !portable && !cgo

package main

import (
	"runtime"
	"syscall"
	"testing"
)

// The runtime's monitor thread exists before relaxTimers runs, so the slack must reach other threads.
func TestTimerSlackReachesOtherThreads(t *testing.T) {
	if runtime.GOMAXPROCS(0) == 1 {
		t.Skip("one processor keeps the default slack")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, 1, 0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		relaxTimers()
	}()
	<-done
	if got, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0); got != uintptr(timerSlack) {
		t.Errorf("the slack is %d ns, want %v", got, timerSlack)
	}
}
