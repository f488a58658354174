package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/placement"
)

// TestSample reads the files twice, two seconds apart. In that time the process uses half a core of its
// four. Each file has one text for each reading.
func TestSample(t *testing.T) {
	type files map[string][2]string
	same := func(text string) [2]string { return [2]string{text, text} }
	stat := [2]string{
		"cpu  9 9 9 9 9 9\ncpu0 1 0 1 100 10 0\ncpu1 1 0 1 100 10 0\ncpu2 1 0 1 100 10 0\nintr 1 2 3 4 5 6\n",
		"cpu  9 9 9 900 9 9\ncpu0 1 0 1 110 20 0\ncpu1 1 0 1 140 10 0\ncpu2 1 0 1 300 10 0\nintr 1 2 3 9 9 9\n",
	}
	dev := func(lo, eth string) string {
		return "Inter-| Receive | Transmit\n face |bytes\n    lo: 1 0 0 0 0 0 0 0 " + lo + " 0 0 0 0 0 0 0\n  eth0:7 0 0 0 0 0 0 0 " + eth + " 0 0 0 0 0 0 0\n"
	}
	for _, c := range []struct {
		name  string
		files files
		want  string
	}{
		{"no files", nil, "3.50 0"},
		{"idle and waiting cores", files{"proc/stat": stat}, "1.30 0"},
		{"a sandbox that counts nothing", files{"proc/stat": same("cpu 0 0 0 0 0 0\ncpu0 0 0 0 0 0 0\n")}, "3.50 0"},
		{"only some cores", files{"proc/stat": stat, "proc/self/status": same("Cpus_allowed:\t3\nCpus_allowed_list:\t0-1,7\n")}, "0.30 0"},
		{"version 2 without a quota", files{"proc/self/cgroup": same("0::/a\n"), "sys/fs/cgroup/a/cpu.max": same("max 100000\n")}, "3.50 0"},
		{"version 2, a quota that others share", files{
			"proc/self/cgroup": same("0::/a/b\n"), "sys/fs/cgroup/a/b/cpu.max": same("300000 100000\n"), "sys/fs/cgroup/a/cpu.max": same("200000 100000\n"),
			"sys/fs/cgroup/a/cpu.stat": {"usage_usec 9000000\nuser_usec 1\n", "usage_usec 12600000\nuser_usec 2\n"},
		}, "0.20 0"},
		{"version 1 in a container", files{
			"proc/self/cgroup": same("3:cpuset:/\n2:cpu,cpuacct:/docker/1\n"), "sys/fs/cgroup/cpu/cpu.cfs_quota_us": same("100000\n"),
			"sys/fs/cgroup/cpu/cpu.cfs_period_us": same("100000\n"), "sys/fs/cgroup/cpuacct/cpuacct.usage": {"9000000000\n", "10200000000\n"},
		}, "0.40 0"},
		{"version 1 without accounting", files{
			"proc/self/cgroup": same("1:cpu:/a\n"), "sys/fs/cgroup/cpu/cpu.cfs_quota_us": same("-1\n"), "sys/fs/cgroup/cpu/cpu.cfs_period_us": same("100000\n"),
			"sys/fs/cgroup/cpu/a/cpu.cfs_quota_us": same("40000\n"), "sys/fs/cgroup/cpu/a/cpu.cfs_period_us": same("100000\n"),
		}, "0.00 0"},
		{"the network without loopback", files{"proc/net/dev": {dev("0", "1000"), dev("900000", "5000")}}, "3.50 2000"},
		{"an interface starts again", files{"proc/net/dev": {dev("0", "5000"), dev("0", "10")}}, "3.50 0"},
		{"garbage", files{"proc/stat": same("cpu\ncpux y\n"), "proc/self/cgroup": same("::\n:\n0::../..\n"), "proc/net/dev": same(":\n")}, "3.50 0"},
	} {
		read := func(i int) counters {
			root := t.TempDir()
			err := errors.Join(os.MkdirAll(root+"/proc/1", 0o755), os.Symlink("1", root+"/proc/self"))
			for name, texts := range c.files {
				file := filepath.Join(root, name)
				err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(texts[i]), 0o644))
			}
			if err != nil {
				t.Fatal(err)
			}
			return readCounters(root, time.Unix(int64(2*i), 0), time.Duration(1+i)*time.Second, 4)
		}
		s := read(1).since(read(0))
		if got := fmt.Sprintf("%.2f %.0f", s.Free, s.Sent); got != c.want || s.Used != 0.5 {
			t.Errorf("%s: used %v, free and sent %s; want 0.5, %s", c.name, s.Used, got, c.want)
		}
	}
}

func TestLinuxHasTheIdleTime(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has /proc")
	}
	if idle := readCounters("/", time.Now(), 0, 1).idle; len(idle) != runtime.NumCPU() {
		t.Errorf("the process has %d cores, and their idle times are %v", runtime.NumCPU(), idle)
	}
}

func TestOnlyALastingLoadEndsTheCalm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var used atomic.Int64
		var m Meter
		if r := m.Report(); r == nil || r.CalmMs != 0 {
			t.Errorf("before the start: %v", r)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.Run(ctx, func() placement.LoadSample { return placement.LoadSample{Used: float64(used.Load()), Free: 1} })
		for _, step := range []struct{ cores, seconds, calm int64 }{{0, 10, 10}, {1, 2, 12}, {0, 1, 13}, {1, 3, 0}, {0, 4, 4}} {
			used.Store(step.cores)
			time.Sleep(time.Duration(step.seconds) * time.Second) // in the bubble, this takes no real time
			synctest.Wait()
			if r := m.Report(); r.CalmMs != 1000*step.calm || len(r.Seconds) != placement.LoadSeconds || m.Ratio() != float64(step.cores) {
				t.Errorf("after %+v: %v, ratio %v", step, r, m.Ratio())
			}
		}
	})
}

func TestHasSpareCPU(t *testing.T) {
	quarter := float64(runtime.GOMAXPROCS(0)) / 4
	for s, want := range map[placement.LoadSample]bool{
		{Used: 0.01}: true, {Used: 3 * quarter, Free: quarter}: true, {Used: 0.1, Free: quarter / 2}: false,
	} {
		var m Meter
		if m.latest.Store(&placement.Load{Seconds: []placement.LoadSample{s, {}}}); m.HasSpareCPU() != want {
			t.Errorf("%+v, and then an idle second: want %v", s, want)
		}
	}
}
