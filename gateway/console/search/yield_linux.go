package search

import "golang.org/x/sys/unix"

// yield lets other threads have this core. The kernel often wakes a put's thread on the core of a
// search, where it would wait some milliseconds for the end of the search's time slice.
func yield() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
