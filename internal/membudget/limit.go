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
	// Unlimited stands for the absence of a limit.
	Unlimited = 1 << 50
)

// Limits has the bounds of a process's memory, in bytes.
type Limits struct {
	// Configured is the lowest of its cgroups' limits and what GOMEMLIMIT implies, or Unlimited.
	Configured int64
	// Usable is the lower of Configured and the machine's RAM. Budgets that reject requests must not follow it: their
	// estimates are cautious, so they would reject load that a small machine can serve.
	Usable int64
}

// ProcessLimits returns this process's limits. Without GOMEMLIMIT, the first call tells the garbage collector about them.
var ProcessLimits = sync.OnceValue(func() Limits {
	limits := readLimits(os.DirFS("/"), debug.SetMemoryLimit(-1))
	if limits.Usable < Unlimited && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(heapShare * float64(limits.Usable)))
	}
	return limits
})

func readLimits(root fs.FS, heapLimit int64) Limits {
	configured := cgroupLimit(root)
	if heapLimit < Unlimited {
		// GOMEMLIMIT covers only the runtime's heapShare. Derive the whole process's limit from it, rounded up to whole MiB.
		configured = min(configured, int64(math.Ceil(float64(heapLimit)/heapShare/(1<<20)))<<20)
	}
	ramKiB := readLimit(root, "proc/meminfo", "MemTotal:")
	return Limits{Configured: configured, Usable: min(configured, ramKiB<<10)}
}

// These map each file with a limit to the label before the number. The kernel throttles a process above memory.high.
// memory.stat shows a container the limit of the cgroups above it.
var (
	cgroupV2 = map[string]string{"memory.max": "", "memory.high": ""}
	cgroupV1 = map[string]string{"memory.limit_in_bytes": "", "memory.stat": "hierarchical_memory_limit"}
)

// cgroupLimit returns the lowest limit of this process's cgroup and of those above it, in version 1 or 2. A container may
// see its own cgroup as the top folder.
func cgroupLimit(root fs.FS) int64 {
	limit := int64(Unlimited)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have no such file
	for line := range strings.Lines(string(groups)) {
		// A line is ID:CONTROLLERS:PATH. In version 2, the list of controllers is empty.
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		mount, labels := "sys/fs/cgroup", cgroupV2
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, labels = "sys/fs/cgroup/memory", cgroupV1
		} else if controllers != "" {
			continue
		}
		for dir := path.Join(mount, path.Clean("/"+group)); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			for file, label := range labels {
				limit = min(limit, readLimit(root, path.Join(dir, file), label))
			}
		}
	}
	return limit
}

// readLimit returns the positive number that follows a label at the start of a line, or Unlimited.
func readLimit(root fs.FS, file, label string) int64 {
	text, _ := fs.ReadFile(root, file) // a missing file sets no limit
	for line := range strings.Lines(string(text)) {
		rest, found := strings.CutPrefix(line, label)
		number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		if n, err := strconv.ParseInt(number, 10, 64); found && err == nil && n > 0 {
			return min(n, Unlimited)
		}
	}
	return Unlimited
}
