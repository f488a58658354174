package e2e

import (
	"os"
	"testing"

	"shardstream/test/harness/cluster"
)

// TestPreviousReleaseAsSourcePassesTheDrill checks that a scheduled drill keeps passing while the sites upgrade in turn.
func TestPreviousReleaseAsSourcePassesTheDrill(t *testing.T) {
	before := os.Getenv("SHARDSTREAM_120")
	if before == "" {
		t.Skip("`make test ONLY=upgrade` runs it with release 1.2.0")
	}
	t.Parallel()
	c := cluster.New(t, before)
	node := c.Add(cluster.Dev, "dev", append([]string{"--queues-on-provisioned"}, cluster.SmallDisk...)...)
	cluster.Serve(t, node)
	source := &site{node, t, c, &cluster.Cluster{Program: before, Env: clientEnv()}, client(node.Endpoint())}
	source.run("stream create orders --shards 1")
	source.run("queue create jobs orders --visibility 30s")
	m := startMirrorSite(t, source.Endpoint(), "--queues-on-provisioned")
	m.run(mirrorAll)
	m.run("queue create jobs orders --standby --visibility 1m")

	const drill = "mirror promote --all --dry-run"
	m.runUntilItSucceeds(drill + " --accept-loss unchecked")
	m.fails(drill, "2 risks")

	node.Kill(t)
	node.Program = program
	node.StartAndWait(t)
	m.runUntilItSucceeds(drill) // the longer visibility timeout costs no record
}
