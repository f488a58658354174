package cluster

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestEmptiedDirectory empties a node's disk. The node must rejoin under its name and copy all its
// replicas (I8, I11). The cluster must then survive the loss of another node.
func TestEmptiedDirectory(t *testing.T) {
	lostDisk(t, func(t *testing.T, dir string) {
		must(t, os.RemoveAll(dir))
	})
}

// TestCorruptMetadata damages the mark of a node's raft log. The node must recover by itself,
// because the other nodes have the whole log.
func TestCorruptMetadata(t *testing.T) {
	lostDisk(t, func(t *testing.T, dir string) {
		name := filepath.Join(dir, "raft", "raft.mark")
		raw, err := os.ReadFile(name)
		must(t, err)
		for i := range raw {
			raw[i] ^= 1
		}
		must(t, os.WriteFile(name, raw, 0o644))
	})
}

// lostDisk kills a node under load, damages its disk and restarts it. Then it kills another node
// and checks that no acknowledged record is lost.
func lostDisk(t *testing.T, corrupt func(t *testing.T, dir string)) {
	t.Parallel()
	c := startCluster(t, 3)
	l := c.createWithLoad(t, shards, writers)
	l.writable(t, "before")

	victim := c.Brokers[2]
	victim.Kill(t)
	corrupt(t, victim.Dir)
	l.writable(t, "without it")
	victim.StartAndWait(t)
	s := c.awaitHealthy(t)
	for _, n := range s.Nodes {
		if n.Replicas != shards || n.InSync != shards {
			t.Errorf("%s has %d replicas, %d in sync, want %d", n.Node, n.Replicas, n.InSync, shards)
		}
	}
	c.Brokers[0].Kill(t)
	l.writable(t, "in its place")
	c.verify(t, l)
}

// TestRefusedDirectories starts a node on a directory that is in use, belongs to another node or
// has no identity file. Each start must fail with one line that names the reason.
func TestRefusedDirectories(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.Brokers[0]
	dir := n.Dir
	args := c.add("--data-dir", dir).Args()
	refusesToStart(t, "is in use by another shardstream", args)
	n.Kill(t)
	refusesToStart(t, `belongs to node "node-1", not to "node-2"`, args)
	must(t, os.Remove(filepath.Join(dir, "identity.json")))
	refusesToStart(t, "holds data but no identity.json", args)
}

// TestForeignDirectory checks that a broker can't join with a directory from another cluster.
func TestForeignDirectory(t *testing.T) {
	t.Parallel()
	ours, other := startCluster(t, 1), startCluster(t, 1)
	n := other.Brokers[0]
	n.Stop(t, syscall.SIGTERM)
	args := ours.add("--data-dir", n.Dir, "--node-id", n.Name).Args()
	ours.Brokers = ours.Brokers[:1]
	refusesToStart(t, "belongs to another cluster than the nodes in --join", args)
	ours.awaitHealthy(t)
}
