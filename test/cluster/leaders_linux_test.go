package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// limitProcessor moves a process into a new cgroup with a quota, until the test ends.
func limitProcessor(t *testing.T, p *process, cores float64) {
	t.Helper()
	root, file, quota := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", fmt.Sprintf("%.0f", cores*100_000)
	if _, err := os.Stat(root); err != nil { // version 2
		root, file = "/sys/fs/cgroup", "cpu.max"
	}
	dir, err := os.MkdirTemp(root, "shardstream-test-")
	if err != nil {
		t.Skipf("the measurement needs root, to create cgroups: %v", err)
	}
	t.Cleanup(func() {
		p.End()
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
	})
	write := func(name, text string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0) }
	must(t, errors.Join(write(file, quota), write("cgroup.procs", strconv.Itoa(p.Cmd.Process.Pid))))
}

// TestMeasureBurstOnLimitedBrokers gives each broker a quota, which stands for a small machine of its own. It
// prints the rate of a burst in its first seconds and from its seventh to its tenth second. Run it on an idle
// machine: without idle cores, no broker has room, and the leaders stay gathered.
func TestMeasureBurstOnLimitedBrokers(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") == "" {
		t.Skip("a measurement: set SHARDSTREAM_MEASURE=1")
	}
	for _, leaders := range []string{"spread", "by-load"} {
		t.Run(leaders, func(t *testing.T) {
			c := startClusterFrom(t, cmp.Or(os.Getenv("SHARDSTREAM_PROGRAM"), program), 3, []string{"--leaders", leaders}, patientGateway...)
			c.createStream(t, stream, 6)
			for _, n := range c.Brokers {
				limitProcessor(t, n, 0.2)
			}
			for _, duration := range form.Size([]string{"1s"}, []string{"3s", "3s", "4s"}) {
				out, errs, _ := proctest.Command(program, nil, "bench", "put-batch", "--endpoint", c.endpoint, "--stream", stream, "--yes", "--json", "-c", "8", "-d", duration)
				var result struct{ RecordsPerSecond float64 }
				if err := json.Unmarshal([]byte(out), &result); err != nil {
					t.Fatal(err, errs)
				}
				var leads []int
				for _, n := range c.awaitHealthy(t).Nodes {
					leads = append(leads, n.Leads)
				}
				t.Logf("for %s: %.0f records a second; then the brokers lead %v shards", duration, result.RecordsPerSecond, leads)
			}
		})
	}
}
