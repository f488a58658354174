package e2e

import (
	"os"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// TestPreviousReleaseMirrorsBothWays fails over from a site of one release to a site of the other, and fails back.
func TestPreviousReleaseMirrorsBothWays(t *testing.T) {
	before := os.Getenv("SHARDSTREAM_BEFORE")
	if before == "" {
		t.Skip("run `make test ONLY=upgrade`, or set SHARDSTREAM_BEFORE to the full path of the previous release's binary")
	}
	t.Parallel()
	older, newer := newFailoverSites(t)
	older.startEmpty(before)
	for name, sites := range map[string][2]*mirrorSite{"forward": {older.mirrorSite, newer.mirrorSite}, "backward": {newer.mirrorSite, older.mirrorSite}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			primary, secondary := sites[0].in(t), sites[1].in(t)
			primary.run("stream create " + name + " --shards 1")
			primary.put(name, "parent", 10)
			secondary.mirror(name)
			proctest.Split(t, primary.k, name, shard0, middleHash)
			primary.put(name, "children", 20)
			secondary.catchUp(name)
			secondary.equals(primary, name, time.Time{}, 30)

			primary.run("stream fence " + name)
			secondary.run("mirror promote " + name + " --yes")
			secondary.put(name, "promoted", 5)
			primary.mirror(name, "--replace --yes")
			primary.catchUp(name)
			primary.equals(secondary, name, time.Time{}, 35)
		})
	}
}
