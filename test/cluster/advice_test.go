package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// advised waits for a finding that contains what and advises the command. It returns the command's
// arguments as the finding has them.
func (c *cluster) advised(t *testing.T, what, command string) (args []string) {
	t.Helper()
	line := regexp.MustCompile("shardstream (" + command + "[^;,'`)]*)")
	c.awaitStatus(t, func(s status) error {
		for _, f := range s.Findings {
			if m := line.FindStringSubmatch(f.Do); m != nil && strings.Contains(f.What, what) {
				args = strings.Fields(m[1])
				return nil
			}
		}
		return fmt.Errorf("no finding %q advises %q: %+v", what, command, s.Findings)
	})
	return args
}

// awaitNoFinding waits until no finding contains what.
func (c *cluster) awaitNoFinding(t *testing.T, what string) {
	t.Helper()
	c.awaitStatus(t, func(s status) error {
		for _, f := range s.Findings {
			if strings.Contains(f.What, what) {
				return fmt.Errorf("the finding remains: %+v", f)
			}
		}
		return nil
	})
}

// obey runs an advised command until it succeeds. If the command names a flag for its confirmation, obey adds it.
func (c *cluster) obey(t *testing.T, args []string) {
	t.Helper()
	hint := regexp.MustCompile(`add (--yes|--accept-loss \S+)\n`)
	var consent []string
	proctest.Eventually(t, func() error {
		out, errs, code := proctest.Command(program, nil, slices.Concat(args, consent, []string{"--broker", c.Addresses()})...)
		if code == 0 {
			return nil
		}
		if m := hint.FindStringSubmatch(errs); m != nil {
			consent = append(consent, strings.Fields(m[1])...)
		}
		return fmt.Errorf("%v: status %d: %s%s", args, code, out, errs)
	})
}

// follow runs the command that a finding advises, and waits for the end of that finding.
func (c *cluster) follow(t *testing.T, what, command string) {
	t.Helper()
	c.obey(t, c.advised(t, what, command))
	c.awaitNoFinding(t, what)
}

// TestAdviceReplacesBrokers changes a cluster's brokers only with the commands that its status names.
func TestAdviceReplacesBrokers(t *testing.T) {
	t.Parallel()
	c := startZones(t, "aab")
	l := c.createWithLoad(t, 2, 0)
	l.writable(t, "before")
	c.grow(t, "--zone", "c")
	c.advised(t, "moving to the groups", "cluster rebalance")
	c.follow(t, "several replicas in one zone", "cluster rebalance")
	c.awaitNoFinding(t, "moving to the groups")

	dead := c.Brokers[2] // alone in its zone, so it has a replica of each shard
	c.awaitHealthy(t)
	dead.Kill(t)
	what := "broker " + dead.Name + " at "
	c.obey(t, c.advised(t, what, "cluster drain"))
	c.follow(t, what, "cluster remove")

	unused := c.grow(t)
	c.repeat(t, "drain", unused.Name, "--wait")
	c.follow(t, "is drained", "cluster remove")
	c.awaitHealthy(t)
	c.verify(t, l)
}

func TestAdviceCancelsABlockedDrain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	c.createWithLoad(t, 1, 0).writable(t, "before") // even a full disk can take an empty replica
	c.grow(t, "--disk-reserve", "1000TiB")
	c.repeat(t, "drain", "node-1")
	c.follow(t, "the drain of broker node-1 can't finish", "cluster undrain")
}

func TestAdviceRenewsCertificates(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	a.run(t, "issue", "broker", "node-1", "--days", "1")
	c := startUnchecked(t, "--certs", a.copy(t, "node-1"))
	a.run(t, c.advised(t, "the certificate of broker node-1 expires", "certs renew")[1:]...)
	a.copy(t, "node-1")
	c.awaitNoFinding(t, "certificate")
}

// startUnchecked starts a cluster of one broker without a gateway. The cluster need not be healthy.
func startUnchecked(t *testing.T, flags ...string) *cluster {
	c := newCluster(t, 1, flags...)
	c.Brokers[0].StartAndWait(t)
	return c
}

func TestAdviceUnitesArchives(t *testing.T) {
	t.Parallel()
	right := []string{"--archive", t.TempDir(), "--archive-after", "1s"}
	c := startUnchecked(t, right...)
	n := c.grow(t, "--archive", t.TempDir(), "--archive-after", "1s")
	check := c.advised(t, "different locations of the archive", "archive check")
	n.Flags = right
	restart(t, n, program)
	c.obey(t, check)
	c.awaitNoFinding(t, "archive")
}

// TestAdviceContinuesWithOneCopy loses two of a shard's three disks, while the metadata keeps its majority.
func TestAdviceContinuesWithOneCopy(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--acknowledge", "two"}, patientGateway...)
	l := c.createWithLoad(t, 1, 0)
	c.awaitTwo(t)
	l.writable(t, "before")
	c.awaitReplicated(t)
	for _, n := range c.Brokers {
		n.Signal(t, syscall.SIGSTOP)
	}
	for _, n := range c.Brokers {
		n.Kill(t)
	}
	for _, n := range c.Brokers[:2] {
		for _, folder := range []string{"journal", "shards"} {
			must(t, os.RemoveAll(filepath.Join(n.Dir, folder)))
		}
	}
	for _, n := range c.Brokers {
		n.Start(t)
	}
	c.follow(t, "offline", "cluster recover")
	c.awaitHealthy(t)
	c.verify(t, l)
}

// TestAdviceCompletesARestore starts a restored cluster in which one broker lacks its share.
func TestAdviceCompletesARestore(t *testing.T) {
	t.Parallel()
	d := &disaster{cluster: startCluster(t, 3, patientGateway...), t: t}
	d.load = d.createWithLoad(t, 3, 0)
	d.load.writable(t, "before")
	location, forgotten := t.TempDir(), d.Brokers[2]
	d.run("backup", location, "--broker", d.Addresses())
	d.lose(d.Brokers...)
	restore := func(n *broker, flags ...string) string {
		defer n.Start(t)
		return d.run(append([]string{"restore", location, "--nodes", "node-1,node-2,node-3", "--node-id", n.Name, "--data-dir", n.Dir}, flags...)...)
	}
	_, flags, _ := strings.Cut(restore(d.Brokers[0]), "and add: ")
	restore(d.Brokers[1], strings.Fields(flags)...)
	forgotten.Start(t)

	const what = "its share of the restore"
	d.advised(t, what, "restore")
	d.lose(forgotten)
	restore(forgotten, strings.Fields(flags)...)
	forgotten.AwaitReady(t)
	d.follow(t, what, "cluster recover")
	d.awaitHealthy(t)
	proctest.Eventually(t, func() error { // the gateway must first find the restored cluster
		reads, err := history.ReadAll(t.Context(), d.client(), stream)
		if want := len(d.load.History.Acknowledgements()); err != nil || len(reads) < want {
			return fmt.Errorf("read %d of %d records: %v", len(reads), want, err)
		}
		return nil
	})
}

// TestAdviceFinishesARecovery loses the majority, and accepts only the first loss of `cluster recover`.
func TestAdviceFinishesARecovery(t *testing.T) {
	t.Parallel()
	d := &disaster{cluster: startCluster(t, 3, patientGateway...), t: t}
	d.createWithLoad(t, 1, 0).writable(t, "before")
	d.awaitReplicated(t)
	d.lose(d.Brokers[:2]...)
	args := append(d.advised(t, "no quorum", "cluster recover"), "--accept-loss", "quorum", "--broker", d.Addresses())
	proctest.Eventually(t, func() error { // the survivor may still believe in the raft leader
		if out, errs, _ := proctest.Command(program, nil, args...); !strings.Contains(out, "The brokers start again") {
			return fmt.Errorf("cluster recover says: %s%s", out, errs)
		}
		return nil
	})
	d.awaitNoFinding(t, "no quorum")
	const what = "offline since the cluster's recovery"
	// Only recover itself advises --gone here, because it can tell whether a broker is still starting.
	args = append(d.advised(t, what, "cluster recover"), "--broker", d.Addresses())
	const finish = "cluster recover --gone node-1 --gone node-2"
	proctest.Eventually(t, func() error {
		if out, errs, code := proctest.Command(program, nil, args...); code != 1 || !strings.Contains(out, finish+" --broker "+d.Addresses()+"\n") {
			return fmt.Errorf("cluster recover exits with %d: %s%s", code, out, errs)
		}
		return nil
	})
	d.obey(t, strings.Fields(finish))
	d.awaitFinding(t, what, "start a second broker")
	d.startAll(d.Brokers[0])
	d.awaitNoFinding(t, "offline")
}
