package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// disaster is a cluster under load, to which a test does what docs/runbooks/recovery.md describes.
type disaster struct {
	*cluster
	t    *testing.T
	load load
	// promised has the records that must survive. If it is nil, all acknowledged records must.
	promised []history.Read
}

var disasters = []struct {
	name  string
	zones string // one letter for each broker
	short bool   // make test-slow plays it
	play  func(*disaster)
}{
	{"one disk", "abc", false, func(d *disaster) {
		d.lose(d.Brokers[0])
		d.Brokers[0].StartAndWait(d.t)
	}},
	{"two disks", "abc", true, func(d *disaster) {
		d.promiseWhileInSync()
		d.lose(d.Brokers[:2]...)
		d.awaitFinding(d.t, "no quorum", "shardstream cluster recover --gone node-1 --gone node-2")
		d.recover("node-3", "--gone", "node-1", "--gone", "node-2")
		d.startAll(d.Brokers[:2]...)
	}},
	{"two disks and a restart", "abc", false, func(d *disaster) {
		d.promiseWhileInSync()
		d.lose(d.Brokers[:2]...)
		d.Brokers[2].Kill(d.t)
		d.startAll(d.Brokers...)
		d.awaitDiagnosis("node-1 has an empty disk, node-2 has an empty disk. To do: continue from the disks that are left: shardstream cluster recover")
		d.recover("node-3")
	}},
	{"two disks that return", "abc", false, func(d *disaster) {
		d.promiseWhileInSync()
		for _, n := range d.Brokers[:2] {
			n.Kill(d.t)
		}
		d.recover("node-3", "--gone", "node-1", "--gone", "node-2")
		d.grow(d.t)
		d.grow(d.t)
		d.putToAllShards()
		others := d.Brokers[:2]
		d.Brokers = d.Brokers[2:]
		for _, n := range d.Brokers {
			n.Kill(d.t)
		}
		d.startAll(others...)
		others[0].AwaitReady(d.t) // they have formed the previous cluster again
		if d.load.putTo(d.load.shards[0], "lost") == nil {
			d.t.Error("the gateway has returned to the previous cluster")
		}
		d.startAll(d.Brokers...)
		for _, n := range d.Brokers {
			n.AwaitReady(d.t)
		}
		d.lose(others...)
	}},
	{"copies of different age", "abc", false, func(d *disaster) {
		for _, n := range d.Brokers {
			d.awaitHealthy(d.t)
			d.promised = d.load.History.Acknowledgements()
			d.awaitReplicated(d.t)
			n.Stop(d.t, syscall.SIGTERM)
			must(d.t, os.CopyFS(n.Dir+".copy", os.DirFS(n.Dir)))
			n.StartAndWait(d.t)
			d.load.History.AwaitMore(d.t, 200)
		}
		d.lose(d.Brokers...)
		for _, n := range slices.Backward(d.Brokers) { // so that the older copies see the newest one
			must(d.t, os.Rename(n.Dir+".copy", n.Dir))
			n.Start(d.t)
			d.awaitDiagnosis("no quorum")
		}
		d.awaitDiagnosis("node-1 runs on an old copy of its disk, node-2 runs on an old copy of its disk")
		d.recover("node-3")
	}},
	{"a zone", "abcc", false, func(d *disaster) {
		d.lose(d.Brokers[2:]...)
		d.load.History.AwaitMore(d.t, 200)
		d.startAll(d.Brokers[2:]...)
	}},
	{"two zones", "abcc", false, func(d *disaster) {
		d.promiseWhileInSync()
		d.lose(d.Brokers[:2]...)
		d.awaitFinding(d.t, "no quorum", "shardstream cluster recover --gone node-1 --gone node-2")
		d.recover("", "--gone", "node-1", "--gone", "node-2")
		d.startAll(d.Brokers[:2]...)
	}},
	{"all disks", "abc", false, func(d *disaster) {
		location := d.backUp()
		d.lose(d.Brokers...)
		d.restore(location)
	}},
	{"new machines", "abc", true, func(d *disaster) {
		location := d.backUp()
		d.lose(d.Brokers...)
		d.gateway.Kill(d.t)
		d.Brokers = nil
		d.AddFounders("new-node-1", "new-node-2", "new-node-3")
		d.restore(location)
		d.addGateway(impatientGateway...).StartAndWait(d.t)
	}},
}

var impatientGateway = []string{"--request-timeout", "2s"}

// TestDisasters plays each disaster under load. Afterwards the cluster must have every promised
// record at its sequence number, use no sequence number again (I24), and become fully replicated.
// SHARDSTREAM_ROUNDS plays all disasters that often. SHARDSTREAM_S3 names a bucket for the backups.
func TestDisasters(t *testing.T) {
	t.Parallel()
	for _, kind := range disasters {
		if !kind.short && os.Getenv("SHARDSTREAM_ROUNDS") == "" {
			continue
		}
		for range proctest.Count(t, "SHARDSTREAM_ROUNDS", 1) {
			t.Run(kind.name, func(t *testing.T) {
				t.Parallel()
				d := &disaster{cluster: startZones(t, kind.zones), t: t}
				d.load = d.createWithLoad(t, 4, 1)
				d.load.History.AwaitMore(t, 200)
				kind.play(d)
				d.check(kind.name)
			})
		}
	}
}

// startZones starts one broker for each letter, in the zone of that name.
func startZones(t *testing.T, zones string) *cluster {
	c := newCluster(t, len(zones))
	for i, n := range c.Brokers {
		n.Flags = []string{"--zone", zones[i : i+1]}
	}
	c.addGateway(impatientGateway...)
	return c.up(t)
}

// lose kills brokers at the same moment, and deletes their disks.
func (d *disaster) lose(nodes ...*broker) {
	for _, n := range nodes {
		n.Signal(d.t, syscall.SIGSTOP)
	}
	for _, n := range nodes {
		n.Kill(d.t)
		n.Wipe(d.t)
	}
}

// promiseWhileInSync promises the records that were acknowledged before the survivors were seen in
// sync and complete. On a busy machine, they can leave the in-sync sets just before the disaster.
func (d *disaster) promiseWhileInSync() {
	d.promised = d.load.History.Acknowledgements()
	d.awaitReplicated(d.t)
	d.awaitHealthy(d.t)
}

func (d *disaster) startAll(nodes ...*broker) {
	for _, n := range nodes {
		n.Start(d.t)
	}
}

func (d *disaster) awaitDiagnosis(want string) {
	d.t.Helper()
	proctest.Eventually(d.t, func() error {
		if out, errs, _ := proctest.Command(program, nil, "cluster", "status", "--broker", d.Addresses()); !strings.Contains(out+errs, want) {
			return fmt.Errorf("cluster status says: %s%s", out, errs)
		}
		return nil
	})
}

// recover runs `cluster recover` and accepts its losses. If founder is empty, it first looks it up.
func (d *disaster) recover(founder string, args ...string) {
	d.t.Helper()
	args = append([]string{"cluster", "recover", "--broker", d.Addresses()}, args...)
	var plan struct{ Founder string }
	proctest.Eventually(d.t, func() error { // the survivors may still believe in the raft leader
		out, errs, _ := proctest.Command(program, nil, append(args, "--json")...)
		if json.Unmarshal([]byte(out), &plan) != nil || plan.Founder == "" || founder != "" && plan.Founder != founder {
			return fmt.Errorf("cluster recover says: %s%s", out, errs)
		}
		return nil
	})
	d.load.Stop()
	runWith := func(flag string) (string, error) {
		out, err := exec.CommandContext(d.t.Context(), program, append(args, flag)...).CombinedOutput()
		return string(out), err
	}
	if out, err := runWith("--yes"); err == nil || !strings.Contains(out, "add --accept-loss quorum") {
		d.t.Fatalf("with only --yes: %v\n%s", err, out)
	}
	out, err := runWith("--accept-loss=quorum,0")
	if d.t.Log(out); err != nil {
		d.t.Fatal(err)
	}
	// On a starved machine, the survivor may not have learnt that it had just left an in-sync set.
	announced := regexp.MustCompile("was not in sync|old copy|may lack the last acknowledged records").MatchString(out)
	if !announced && os.Getenv("SHARDSTREAM_ROUNDS") != "" {
		d.promised = nil // the command has announced no loss
	}
}

func (d *disaster) run(args ...string) string {
	d.t.Helper()
	out, errs, code := proctest.Command(program, nil, args...)
	if code != 0 {
		d.t.Fatalf("%v: status %d: %s%s", args, code, out, errs)
	}
	return out
}

// backUp makes two backups under load, the second one while a broker is killed.
func (d *disaster) backUp() (location string) {
	location = cmp.Or(os.Getenv("SHARDSTREAM_S3"), d.Dir) + "/" + rand.Text()
	d.run("backup", location, "--broker", d.Addresses())
	d.load.History.AwaitMore(d.t, 200)
	d.promised = d.load.History.Acknowledgements()
	d.Brokers[0].Kill(d.t)
	d.Brokers[0].Start(d.t)
	d.run("backup", location, "--broker", d.Addresses(), "--verify")
	d.load.History.AwaitMore(d.t, 50)
	return location
}

func (d *disaster) restore(location string, more ...string) {
	d.load.Stop()
	var names, flags []string
	for _, n := range d.Brokers {
		names = append(names, n.Name)
	}
	for _, n := range d.Brokers {
		out := d.run(append([]string{"restore", location, "--nodes", strings.Join(names, ","), "--node-id", n.Name, "--data-dir", n.Dir}, append(flags, more...)...)...)
		if _, printed, found := strings.Cut(out, "and add: "); found {
			flags = strings.Fields(printed)
		}
	}
	d.startAll(d.Brokers...)
}

func (d *disaster) check(name string) {
	t, began := d.t, time.Now()
	d.load.Stop()
	before := d.load.History.Acknowledgements()
	if d.promised == nil {
		d.promised = before
	}
	after := d.putToAllShards()
	d.awaitStatus(t, func(s status) error {
		if s.Shards.Total == 0 || s.Shards.Offline+s.Shards.UnderReplicated > 0 || slices.ContainsFunc(s.Findings, func(f struct{ Severity, What, Do string }) bool {
			return f.Severity == "critical"
		}) {
			return fmt.Errorf("not replicated: %+v", s.Findings)
		}
		return nil
	})
	var reads []history.Read
	proctest.Eventually(t, func() (err error) {
		reads, err = history.ReadAll(t.Context(), d.client(), stream)
		return err
	})
	at := make(map[history.Place]string)
	for _, r := range reads {
		at[r.Place] = r.Value
	}
	missing := func(records []history.Read) (n int) {
		for _, r := range records {
			if at[r.Place] != r.Value {
				n++
			}
		}
		return n
	}
	for _, r := range before {
		if slices.ContainsFunc(after, func(a history.Read) bool {
			return a.ShardID == r.ShardID && history.Compare(a.SequenceNumber, r.SequenceNumber) <= 0
		}) {
			t.Fatalf("a new record comes before %s, which a client has seen", r.Place)
		}
	}
	if missing(d.promised) > 0 || missing(after) > 0 {
		t.Errorf("%d promised records and %d new records are missing", missing(d.promised), missing(after))
	}
	t.Logf("| %s | acknowledged %d | found %d | lost as announced %d | lost beyond that %d | checked in %v |",
		name, len(before), len(before)-missing(before), missing(before)-missing(d.promised), missing(d.promised), time.Since(began).Round(time.Second))
}

// putToAllShards puts one record into each open shard, and returns their places.
func (d *disaster) putToAllShards() []history.Read {
	h := history.New()
	l := load{shards: d.load.shards, Load: h.StartLoad(d.t, d.client(), stream, "after", 0)}
	l.writable(d.t, rand.Text())
	return h.Acknowledgements()
}
