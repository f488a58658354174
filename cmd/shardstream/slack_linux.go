//go:build !portable

package main

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how much later than asked the kernel may wake a sleeping thread. Linux's default is 50 µs.
const timerSlack = 500 * time.Microsecond

// relaxTimers saves CPU time by slowing down the Go runtime's monitor thread (sysmon). Each write of the journal wakes that
// thread. It then polls every 20 µs, and hands the writer's scheduler slot (its P) to another thread, although the write is
// about to end. A larger timer slack lengthens the sleeps between those polls.
//
// With GOMAXPROCS=1, all other goroutines wait for that handover, so relaxTimers changes nothing.
func relaxTimers() {
	if runtime.GOMAXPROCS(0) > 1 {
		// New threads inherit the value. A failure, as with cgo, only costs speed.
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
