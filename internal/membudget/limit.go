package membudget

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const (
	// heapShare is the part of the memory limit that Go's runtime gets. The rest is for the program's code and the kernel.
	heapShare = 0.85
	// Unlimited is the result of Limit for a process without a limit.
	Unlimited = 1 << 50
)

// Limit returns the memory that this process may use: the lower of its cgroup's limit and what GOMEMLIMIT implies. Without
// GOMEMLIMIT, the first call tells the garbage collector about the cgroup's limit.
var Limit = sync.OnceValue(func() int64 {
	limit := cgroupLimit(os.DirFS("/"))
	if heap := debug.SetMemoryLimit(-1); heap < Unlimited {
		return min(limit, int64(math.Ceil(float64(heap)/heapShare/(1<<20)))<<20)
	}
	if limit < Unlimited && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(heapShare * float64(limit)))
	}
	return limit
})

// cgroupLimit returns the lowest limit of this process's cgroup and of those above it, in version 1 or 2. A container may
// see its own cgroup as the top folder.
func cgroupLimit(root fs.FS) int64 {
	limit := int64(Unlimited)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have no such file
	for line := range strings.Lines(string(groups)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		mount, file := "sys/fs/cgroup", "memory.max"
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		} else if controllers != "" {
			continue
		}
		for dir := path.Join(mount, path.Clean("/"+group)); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(dir, file))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 {
				limit = min(limit, n)
			}
		}
	}
	return limit
}
