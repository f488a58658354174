package load

import (
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"shardstream/placement"
)

// counters is one reading of the system's counters. Linux has them in files. If a file is missing, as on
// other systems, its limit does not count.
type counters struct {
	at     time.Time
	used   time.Duration     // processor time of this process
	quotas map[string]quota  // GOMAXPROCS, and the cgroups with a quota by their folders
	idle   map[int64]float64 // seconds of each core on which this process may run
	sent   procfs.NetDev     // by network interface
}

// quota is a number of cores that some processes share.
type quota struct {
	cores float64
	used  time.Duration
}

// readCounters reads the folders proc and sys below root.
func readCounters(root string, now time.Time, used time.Duration, maxProcs int) counters {
	c := counters{at: now, used: used, quotas: map[string]quota{"GOMAXPROCS": {float64(maxProcs), used}}}
	proc, err := procfs.NewFS(path.Join(root, "proc"))
	if err != nil {
		return c
	}
	c.sent, _ = proc.NetDev()
	delete(c.sent, "lo")
	if self, err := proc.Self(); err == nil {
		c.idle = readIdle(proc, self)
		maps.Copy(c.quotas, readQuotas(root, self, used))
	}
	return c
}

// since returns the load between an earlier reading and c. The free cores are those that the tightest limit leaves:
// GOMAXPROCS, each cgroup's quota, or the idle time of the allowed cores. The sent bytes are those of the busiest interface.
func (c counters) since(before counters) placement.LoadSample {
	seconds := max(c.at.Sub(before.at), time.Millisecond).Seconds()
	cores := func(d time.Duration) float64 { return d.Seconds() / seconds }
	s := placement.LoadSample{Used: cores(c.used - before.used)}
	var free []float64
	for name, q := range c.quotas {
		if old, ok := before.quotas[name]; ok {
			free = append(free, q.cores-cores(q.used-old.used))
		}
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(c.idle)), func(idle float64) bool { return idle > 0 }) { // a sandbox may show only zeros
		var idle float64
		for core, d := range c.idle {
			if old, ok := before.idle[core]; ok {
				idle += d - old
			}
		}
		free = append(free, idle/seconds)
	}
	s.Free = max(0, slices.Min(free))
	for name, device := range c.sent {
		if old, ok := before.sent[name]; ok {
			s.Sent = max(s.Sent, (float64(device.TxBytes)-float64(old.TxBytes))/seconds)
		}
	}
	return s
}

// readQuotas returns the quotas of this process's cgroup and of those above it, in version 1 or 2. A
// container may see its own cgroup as the top folder, and then the folders below do not exist.
func readQuotas(root string, self procfs.Proc, own time.Duration) map[string]quota {
	quotas := make(map[string]quota)
	cgroups, _ := self.Cgroups()
	for _, cgroup := range cgroups {
		isVersion2 := len(cgroup.Controllers) == 0
		if !isVersion2 && !slices.Contains(cgroup.Controllers, "cpu") {
			continue
		}
		for dir := path.Clean("/" + cgroup.Path); ; dir = path.Dir(dir) {
			file := func(mount, name string) string {
				text, _ := os.ReadFile(path.Join(root, "sys/fs/cgroup", mount, dir, name))
				return string(text)
			}
			var limit, period, usedNs float64
			if isVersion2 {
				l, p, _ := strings.Cut(file("", "cpu.max"), " ") // "max 100000" without a quota
				limit, period, usedNs = number(l), number(p), 1000*number(valueOf(file("", "cpu.stat"), "usage_usec"))
			} else {
				limit, period, usedNs = number(file("cpu", "cpu.cfs_quota_us")), number(file("cpu", "cpu.cfs_period_us")), number(file("cpuacct", "cpuacct.usage"))
			}
			if limit > 0 && period > 0 {
				quotas[dir] = quota{limit / period, max(own, time.Duration(usedNs))}
			}
			if dir == "/" {
				break
			}
		}
	}
	return quotas
}

func readIdle(proc procfs.FS, self procfs.Proc) map[int64]float64 {
	stat, _ := proc.Stat()
	status, _ := self.NewStatus()
	idle := make(map[int64]float64)
	for core, times := range stat.CPU {
		if len(status.CpusAllowedList) == 0 || slices.Contains(status.CpusAllowedList, uint64(core)) {
			idle[core] = times.Idle + times.Iowait // a core that waits for the disk is idle too
		}
	}
	return idle
}

// valueOf returns the rest of the line that begins with key.
func valueOf(text, key string) string {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, key); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// number returns 0 if text is no number.
func number(text string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
	return n
}
