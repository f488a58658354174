// Package openfiles has the process's limit on open files, which a gateway and a broker may share.
package openfiles

import (
	"math"

	"golang.org/x/sys/unix"
)

// Limit returns how many files the process may have open.
func Limit() int {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil || files.Cur > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(files.Cur)
}
