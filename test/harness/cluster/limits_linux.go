package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"golang.org/x/sys/unix"
)

// TinyDisk has the flags that leave most of a disk of some dozen MiB to the records.
var TinyDisk = []string{"--journal-budget", "8MiB", "--disk-reserve", "8MiB", "--tail-cache", "2MiB"}

// LimitDisk gives a node that has never run a file system of its own, in memory. It skips the test without root.
func (n *Node) LimitDisk(t *testing.T, bytes int64) {
	t.Helper()
	mount := n.Dir
	must(t, os.Mkdir(mount, 0o700))
	if err := unix.Mount("shardstream-test", mount, "tmpfs", 0, fmt.Sprint("size=", bytes)); err != nil {
		t.Skipf("needs root to mount a small file system: %v", err)
	}
	n.cluster.Cleanup(func() { must(t, unix.Unmount(mount, unix.MNT_DETACH)) })
	n.Dir = filepath.Join(mount, "data") // Wipe can't remove a mount point
}

// ResizeDisk changes the size of the file system of LimitDisk. The node may be running.
func (n *Node) ResizeDisk(bytes int64) error {
	return unix.Mount("", filepath.Dir(n.Dir), "", unix.MS_REMOUNT, fmt.Sprint("size=", bytes))
}

// DiskUsage returns the used share of the node's file system, as df shows it.
func (n *Node) DiskUsage(t *testing.T) float64 {
	t.Helper()
	var s unix.Statfs_t
	must(t, unix.Statfs(n.Dir, &s))
	return 1 - float64(s.Bavail)/float64(s.Blocks)
}

// LimitMemory lets the kernel kill the node's later runs above a size, as in a container. The files of LimitDisk count too.
// It skips the test unless this process may create a memory cgroup below its own.
func (n *Node) LimitMemory(t *testing.T, bytes int64) {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	for _, version := range []struct{ line, root, limit string }{
		{`(?m)^\d+:memory:(.*)$`, "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{`(?m)^0::(.*)$`, "/sys/fs/cgroup", "memory.max"},
	} {
		m := regexp.MustCompile(version.line).FindSubmatch(own)
		if m == nil {
			continue
		}
		group, err := os.MkdirTemp(filepath.Join(version.root, string(m[1])), "shardstream-test-")
		if err != nil {
			continue
		}
		n.cluster.Cleanup(func() { must(t, os.Remove(group)) })
		limit := filepath.Join(group, version.limit)
		if _, err := os.Stat(limit); err == nil {
			must(t, os.WriteFile(limit, fmt.Append(nil, bytes), 0))
			n.wrapper = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}
			return
		}
	}
	t.Skip("needs root and the memory controller of cgroups")
}
