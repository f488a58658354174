package deployment

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Process is the main process of a unit. It is zero if the unit has none.
type Process struct {
	PID     int
	Started time.Time

	// These fields include the process's descendants, because a wrapper may run the server as its child.
	BinaryReplaced bool
	DataLock       *DataLock // nil if no data directory is open
	Server         *Command  // nil if none of the processes is a server
	ServerRoot     string    // leads to the files as that server sees them, with its own mounts
}

// isStable reports whether the process exists, and has outlived its startup.
func (p Process) isStable() bool { return p.PID != 0 && time.Since(p.Started) >= startupWatch }

// DataLock identifies a data directory by its lock file, because the same path can lead to another disk.
type DataLock struct {
	Dir    string `json:"dir"` // only for messages
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// statDataLock returns nil if the lock file of dir is missing.
func statDataLock(file, dir string) *DataLock {
	var info unix.Stat_t
	if unix.Stat(file, &info) != nil {
		return nil
	}
	return &DataLock{Dir: dir, Device: uint64(info.Dev), Inode: info.Ino}
}

func (l *DataLock) isSameFile(other *DataLock) bool {
	return other != nil && l.Device == other.Device && l.Inode == other.Inode
}

// These fields of /proc/PID/stat are counted from the field after the process's name.
const (
	parentField = 1
	startField  = 19
)

// inspectProcess returns the zero Process if the process has exited. It works only on Linux.
func inspectProcess(pid int) (Process, error) {
	const (
		clockBoottime = 7 // CLOCK_BOOTTIME
		tick          = 10 * time.Millisecond
	)
	ticks, err := readStat(pid, startField)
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
	started := time.Now().Add(-age)
	tree := processTree(pid)
	process := Process{PID: pid, Started: started, BinaryReplaced: slices.ContainsFunc(tree, isBinaryReplaced), DataLock: findDataLock(tree)}
	process.Server, process.ServerRoot = findServer(tree)
	return process, nil
}

// readStat returns a number from /proc/PID/stat.
func readStat(pid, field int) (int, error) {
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

// processTree returns a process and its descendants.
func processTree(root int) []int {
	children := make(map[int][]int)
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == root {
			continue
		}
		if parent, err := readStat(pid, parentField); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	tree := []int{root}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i]]...)
	}
	return tree
}

func isBinaryReplaced(pid int) bool {
	binary, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // fails while the process exits
	return strings.HasSuffix(binary, " (deleted)")
}

// findDataLock ignores a lock file outside a data directory, such as a wrapper's own.
func findDataLock(tree []int) *DataLock {
	for _, pid := range tree {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, descriptor := range descriptors {
			target, _ := os.Readlink(descriptor)
			if dir := filepath.Dir(target); filepath.Base(target) == dataLockName && hasIdentity(fmt.Sprintf("/proc/%d/root%s", pid, dir)) {
				return statDataLock(descriptor, dir)
			}
		}
	}
	return nil
}

// findServer returns the command and the root directory of the last server in a tree, because a wrapper comes before its child.
func findServer(tree []int) (_ *Command, root string) {
	for _, pid := range slices.Backward(tree) {
		args := readList(pid, "cmdline")
		isServer := slices.ContainsFunc(services, func(s service) bool { return slices.Contains(args, s.role) })
		if isServer && strings.HasPrefix(filepath.Base(args[0]), "shardstream") {
			dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
			return &Command{Args: args[1:], Environment: readList(pid, "environ"), WorkingDir: dir}, fmt.Sprintf("/proc/%d/root", pid)
		}
	}
	return nil, ""
}

// readList returns the entries of a file in /proc/PID that ends each with a zero byte.
func readList(pid int, name string) []string {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name)) // fails after the process has exited
	return strings.Split(strings.TrimSuffix(string(content), "\x00"), "\x00")
}
