package cluster

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"shardstream/test/history"
)

// TestEmptiedDirectory empties a node's disk. The node must rejoin under its name and copy all its
// replicas (I8, I11). The cluster must then survive the loss of another node.
func TestEmptiedDirectory(t *testing.T) {
	lostDisk(t, func(t *testing.T, dir string) {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	})
}

// TestDamagedMetadata damages the mark of a node's raft log. The node must recover by itself,
// because the other nodes have the whole log.
func TestDamagedMetadata(t *testing.T) {
	lostDisk(t, func(t *testing.T, dir string) {
		name := filepath.Join(dir, "raft", "raft.mark")
		raw, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i := range raw {
			raw[i] ^= 1
		}
		if err := os.WriteFile(name, raw, 0o644); err != nil {
			t.Fatal(err)
		}
	})
}

// lostDisk kills a node under load, damages its disk and restarts it. Then it kills another node
// and checks that no acknowledged record is lost.
func lostDisk(t *testing.T, damage func(t *testing.T, dir string)) {
	t.Parallel()
	c := startCluster(t, 3)
	c.createStream(t, stream, shards)
	keys := c.hashKeys(t, stream)
	h := history.New()
	l := c.startLoad(t, stream, h, writers)
	l.Writable(t, keys, "before", time.Now())

	victim := c.nodes[2]
	victim.Kill(t)
	damage(t, filepath.Join(c.dir, victim.name))
	l.Writable(t, keys, "without it", time.Now())
	victim.start(t)
	victim.awaitReady(t)
	s := c.awaitHealthy(t)
	for _, n := range s.Nodes {
		if n.Replicas != shards || n.InSync != shards {
			t.Errorf("%s has %d replicas, %d in sync, want %d", n.Node, n.Replicas, n.InSync, shards)
		}
	}
	c.nodes[0].Kill(t)
	l.Writable(t, keys, "in its place", time.Now())
	l.Stop()
	t.Log(l.Phase())
	h.Verify(t, c.client(), stream)
}

// TestRefusedDirectories starts a node on a directory that is in use, belongs to another node or
// has no identity file. Each start must fail with one line that names the reason.
func TestRefusedDirectories(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.nodes[0]
	refuse := func(want string, args ...string) {
		t.Helper()
		_, errs, code := shardstream(t, args...)
		if err := oneLine(withoutLog(errs), want); code != 1 || err != nil {
			t.Errorf("status %d, %v: %s", code, err, errs)
		}
	}
	other := c.add(t)
	on := func(dir string, more ...string) []string {
		args := append(c.args(other, 0), more...)
		for i, a := range args {
			if a == "--data-dir" {
				args[i+1] = dir
			}
		}
		return args
	}
	dir := filepath.Join(c.dir, n.name)
	refuse("is in use by another shardstream", on(dir)...)
	n.Kill(t)
	refuse(`belongs to node "node-1", not to "node-2"`, on(dir)...)
	if err := os.Remove(filepath.Join(dir, "identity.json")); err != nil {
		t.Fatal(err)
	}
	refuse("holds data but no identity.json", on(dir)...)
}

// TestForeignDirectory checks that a broker can't join with a directory from another cluster.
func TestForeignDirectory(t *testing.T) {
	t.Parallel()
	ours, other := startCluster(t, 1), startCluster(t, 1)
	n := other.nodes[0]
	n.Stop(t, syscall.SIGTERM)
	guest := ours.add(t)
	args := ours.args(guest, 0)
	for i, a := range args {
		switch a {
		case "--data-dir":
			args[i+1] = filepath.Join(other.dir, n.name)
		case "--node-id":
			args[i+1] = n.name
		}
	}
	ours.nodes = ours.nodes[:1]
	_, errs, code := shardstream(t, args...)
	if err := oneLine(withoutLog(errs), "belongs to another cluster than the nodes in --join"); code != 1 || err != nil {
		t.Errorf("status %d, %v: %s", code, err, errs)
	}
	ours.awaitHealthy(t)
}
