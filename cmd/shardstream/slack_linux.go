//go:build !portable

package main

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how much later than asked the kernel may wake a sleeping thread. Linux's default is 50 µs.
const timerSlack = 500 * time.Microsecond

// relaxTimers slows the runtime's monitor thread, which each write of the journal wakes. That thread then
// polls every 20 µs, and hands the writer's processor to another thread, although the write is about to end.
// With one processor, all other goroutines wait for that handover, so it must stay quick.
func relaxTimers() {
	if runtime.GOMAXPROCS(0) > 1 {
		// New threads inherit the value. A failure, as with cgo, only costs speed.
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
