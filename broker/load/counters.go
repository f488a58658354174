package load

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/placement"
)

// statTick is the unit of /proc/stat on all architectures that the program runs on.
const statTick = 10 * time.Millisecond

// counters is one reading of the system's counters. Linux has them in files. If a file is missing, as on
// other systems, its limit does not count.
type counters struct {
	at     time.Time
	used   time.Duration            // processor time of this process
	quotas map[string]quota         // GOMAXPROCS, and the cgroups with a quota by their folders
	idle   map[string]time.Duration // of each core on which this process may run
	sent   map[string]float64       // bytes by network interface
}

// quota is a number of cores that some processes share.
type quota struct {
	cores float64
	used  time.Duration
}

func readCounters(root fs.FS, now time.Time, used time.Duration, maxProcs int) counters {
	c := counters{at: now, used: used, quotas: readQuotas(root, used), idle: readIdle(root), sent: readSent(root)}
	c.quotas["GOMAXPROCS"] = quota{float64(maxProcs), used}
	return c
}

// since returns the load between an earlier reading and c.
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
	if slices.ContainsFunc(slices.Collect(maps.Values(c.idle)), func(d time.Duration) bool { return d > 0 }) { // a sandbox may show only zeros
		var idle time.Duration
		for core, d := range c.idle {
			if old, ok := before.idle[core]; ok {
				idle += d - old
			}
		}
		free = append(free, cores(idle))
	}
	s.Free = max(0, slices.Min(free))
	for name, bytes := range c.sent {
		if old, ok := before.sent[name]; ok {
			s.Sent = max(s.Sent, (bytes-old)/seconds)
		}
	}
	return s
}

// readQuotas returns the quotas of this process's cgroup and of those above it, in version 1 or 2. A
// container may see its own cgroup as the top folder, and then the folders below do not exist.
func readQuotas(root fs.FS, own time.Duration) map[string]quota {
	quotas := make(map[string]quota)
	for line := range strings.Lines(readFile(root, "proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 || fields[1] != "" && !slices.Contains(strings.Split(fields[1], ","), "cpu") {
			continue
		}
		for dir := path.Clean("/" + fields[2]); ; dir = path.Dir(dir) {
			file := func(mount, name string) string { return readFile(root, path.Join("sys/fs/cgroup", mount, dir, name)) }
			var limit, period, usedNs float64
			if fields[1] == "" {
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

func readIdle(root fs.FS) map[string]time.Duration {
	allowed := valueOf(readFile(root, "proc/self/status"), "Cpus_allowed_list:")
	idle := make(map[string]time.Duration)
	for line := range strings.Lines(readFile(root, "proc/stat")) {
		if !strings.HasPrefix(line, "cpu") {
			break
		}
		// A core that waits for the disk is idle too.
		if f := strings.Fields(line); len(f) > 5 && f[0] != "cpu" && inList(allowed, number(f[0][3:])) {
			idle[f[0]] = time.Duration(number(f[4])+number(f[5])) * statTick
		}
	}
	return idle
}

// inList reports whether a list such as "0-3,8" has a core. An empty list has all cores.
func inList(list string, core float64) bool {
	for part := range strings.SplitSeq(list, ",") {
		first, last, isRange := strings.Cut(part, "-")
		if core == number(first) || isRange && core > number(first) && core <= number(last) {
			return true
		}
	}
	return list == ""
}

func readSent(root fs.FS) map[string]float64 {
	sent := make(map[string]float64)
	for line := range strings.Lines(readFile(root, "proc/net/dev")) {
		name, numbers, _ := strings.Cut(strings.TrimSpace(line), ":")
		if f := strings.Fields(numbers); len(f) > 8 && name != "lo" {
			sent[name] = number(f[8])
		}
	}
	return sent
}

// readFile returns "" if it can't read the file.
func readFile(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name)
	return string(text)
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
