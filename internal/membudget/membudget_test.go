package membudget

import (
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
)

func TestCgroupLimit(t *testing.T) {
	files := map[string]string{
		"sys/fs/cgroup/pod/memory.max":                    "2000\n",
		"sys/fs/cgroup/pod/app/memory.max":                "max\n",
		"sys/fs/cgroup/memory/memory.limit_in_bytes":      "9223372036854771712\n",
		"sys/fs/cgroup/memory/unit/memory.limit_in_bytes": "1000\n",
		"sys/fs/cgroup/pod/soft/memory.high":              "1500\n",
		"sys/fs/cgroup/pod/app/memory.high":               "3000\n",
		"sys/fs/cgroup/memory/task/memory.stat":           "cache 5\nhierarchical_memory_limit 700\nhierarchical_memsw_limit 900\n",
	}
	for groups, want := range map[string]int64{
		"": Unlimited, "rubbish": Unlimited, "0::/pod/app\n": 2000, "4:memory:/unit/x\n0::/\n": 1000, "4:memory:/\n1:cpu:/pod\n": Unlimited,
		"0::/pod/soft/app\n": 1500, "4:memory:/task\n": 700,
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}}
		for name, text := range files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupLimit(root); got != want {
			t.Errorf("%q: got %d, want %d", groups, got, want)
		}
	}
}

func TestRAMIsNoConfiguredLimit(t *testing.T) {
	const small = "MemTotal:         524288 kB\nMemFree:            1000 kB\n"
	for _, c := range []struct {
		meminfo   string
		heapLimit int64
		want      Limits
	}{
		{"", Unlimited, Limits{Unlimited, Unlimited}},
		{small, Unlimited, Limits{Unlimited, 512 << 20}},
		{small, 217 << 20, Limits{256 << 20, 256 << 20}},
		{small, 870 << 20, Limits{1 << 30, 512 << 20}},
	} {
		if got := readLimits(fstest.MapFS{"proc/meminfo": {Data: []byte(c.meminfo)}}, c.heapLimit); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestGrowingHoldsDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, holds := New(100), make([]Hold, 10)
		for i := range holds {
			holds[i].TrySet(b.Share, 10)
		}
		var growing sync.WaitGroup
		for i := range holds {
			growing.Go(func() {
				defer holds[i].Release()
				if err := holds[i].Set(t.Context(), b.Share, 1000); err != nil || b.InUse() != 100 {
					t.Errorf("%d bytes are in use: %v", b.InUse(), err)
				}
			})
		}
		if growing.Wait(); b.InUse() != 0 {
			t.Errorf("%d bytes stay in use", b.InUse())
		}
	})
}

func TestReplayLeavesRoomAtTheTip(t *testing.T) {
	b := New(100)
	for b.ForReader("", false).TryAcquire(1) {
	}
	if !b.ForReader("", true).TryAcquire(20) {
		t.Errorf("the replay holds %d of 100 bytes", b.InUse())
	}
}
