package recordlog

import (
	"fmt"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

func TestCheckpointRemovesEmptyFoldersOfStreams(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	gone := spilledReplica(t, l, 20)
	for _, dir := range []string{"800", "900", "900/unknown"} {
		must(t, cfg.FS.Mkdir("/data/shards/"+dir))
	}
	must(t, l.Drop([]stream.ReplicaKey{gone.key}))
	must(t, checkpointNow(l))
	if dirs, err := listStreams(cfg.FS, cfg.Dir); fmt.Sprint(dirs) != "[/data/shards/900]" {
		t.Errorf("got the folders %v, %v", dirs, err)
	}

	again := spilledReplica(t, l, 20)
	want, err := readAll(again)
	must(t, err)
	must(t, checkpointNow(l))
	wantBatches(t, crashed(t, l, cfg).Replica(again.key), want)
}
