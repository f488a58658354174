package deployment

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Process is the main process of a unit. It is zero if the unit has none.
type Process struct {
	PID            int
	Started        time.Time
	BinaryReplaced bool
	DataLock       *DataLock // nil if no data directory is open
	Server         *Command  // nil if the process is another program
}

// isStable reports whether the process exists, and has outlived its startup.
func (p Process) isStable() bool { return p.PID != 0 && time.Since(p.Started) >= startupWatch }

// DataLock identifies a data directory by its lock file, because the same path can lead to another disk.
type DataLock struct{ Device, Inode uint64 }

// statDataLock returns nil if the lock file is missing.
func statDataLock(file string) *DataLock {
	var info unix.Stat_t
	if unix.Stat(file, &info) != nil {
		return nil
	}
	return &DataLock{Device: uint64(info.Dev), Inode: info.Ino}
}

func (l *DataLock) isSameFile(other *DataLock) bool { return other != nil && *l == *other }

// inspectProcess returns the zero Process if the process has exited. It works only on Linux.
func inspectProcess(pid int) (Process, error) {
	const (
		clockBoottime = 7 // CLOCK_BOOTTIME
		tick          = 10 * time.Millisecond
	)
	ticks, err := readStartTicks(pid)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return Process{}, nil
	}
	if err != nil {
		return Process{}, err
	}
	var uptime unix.Timespec
	if err := unix.ClockGettime(clockBoottime, &uptime); err != nil {
		return Process{}, err
	}
	age := time.Duration(uptime.Nano()) - time.Duration(ticks+1)*tick // the kernel rounds the start down
	binary, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))        // fails while the process exits
	return Process{
		PID: pid, Started: time.Now().Add(-age), BinaryReplaced: strings.HasSuffix(binary, " (deleted)"),
		DataLock: findDataLock(pid), Server: serverCommand(pid),
	}, nil
}

// readStartTicks returns the time from the machine's boot to the start of a process.
func readStartTicks(pid int) (int, error) {
	const field = 19 // counted from the field after the process's name
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if field >= len(fields) {
		return 0, fmt.Errorf("/proc/%d/stat is incomplete", pid)
	}
	return strconv.Atoi(fields[field])
}

func findDataLock(pid int) *DataLock {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, descriptor := range descriptors {
		if target, _ := os.Readlink(descriptor); filepath.Base(target) == dataLockName {
			return statDataLock(descriptor)
		}
	}
	return nil
}

func serverCommand(pid int) *Command {
	args := readList(pid, "cmdline")
	if filepath.Base(args[0]) != "shardstream" {
		return nil
	}
	dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
	return &Command{Args: args[1:], Environment: readList(pid, "environ"), WorkingDir: dir}
}

// readList returns the entries of a file in /proc/PID that ends each with a zero byte.
func readList(pid int, name string) []string {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name)) // fails after the process has exited
	return strings.Split(strings.TrimSuffix(string(content), "\x00"), "\x00")
}
