package compat

import (
	"errors"
	"os"
	"syscall"
)

// continuingLines have the format of commandLines.
const continuingLines = `mirror status copy --wait | true
mirror promote copy --yes | true
put copy --key k --quiet
stream delete source --yes | head -1
mirror promote copy --force --yes | true
put copy --key k --quiet
put creating --key k --quiet
put splitting --key k --quiet
restore backups --list
backup backups --verify | true
restore backups --dry-run | true
certs rotate retire --dir certs --yes | true
certs rotate use --dir certs | true
certs rotate retire --dir certs --yes | true
cluster status | head -1`

// continueUnfinishedWork kills release 1.1.0 while its work is broken or half finished, and observes how the
// trial's program continues on the same directories.
func (tr *trial) continueUnfinishedWork() {
	t, successor := tr.t, tr.program()
	writer := releaseNamed(t, "1.1.0")
	tr.handler.failing.Store(true)
	tr.start(t, writer)
	tr.leaveUnfinishedWork()
	tr.leaveTransitions(writer)
	tr.handler.failing.Store(false)

	tr.start(t, successor)
	tr.awaitFeatureLevel(t)
	tr.awaitField(t, "progress.handled", "2", "mapping", "describe", "charge")
	tr.note("unfinished: a failing mapping", "the handler has recovered", tr.handler.take()...)
	tr.note("unfinished: a broken mirror", "its state", text(tr.json(t, "mirror", "status", "copy"), "state"))
	for _, stream := range []string{"creating", "splitting"} {
		tr.awaitActive(t, "StreamDescriptionSummary.StreamStatus", kinesis+"DescribeStreamSummary", m{"StreamName": stream})
		tr.noteShards("unfinished: the shards", stream)
	}
	tr.runCommandLines(continuingLines)
	tr.noteShards("mirror: the shards after a promotion", "copy")
	for _, stream := range []string{"copy", "creating", "splitting"} {
		tr.note("unfinished: the records", stream, dataOf(t, tr.records(t, stream))...)
	}
}

// leaveUnfinishedWork leaves a mapping at a failing batch, a broken mirror, a backup without its manifest, and a CA
// rotation after its first step.
func (tr *trial) leaveUnfinishedWork() {
	t := tr.t
	tr.fillStream("jobs", "first")
	tr.run(t, "mapping", "create", "charge", "jobs", "--from", "trim-horizon")
	newWork().breakMirror(t, tr.installation)
	tr.await(t, func() error {
		if tr.handler.failures.Load() == 0 {
			return errors.New("the mapping has not called its handler")
		}
		return nil
	})
	backup := text(tr.json(t, "backup", tr.Path("backups")), "name")
	must(t, os.Remove(tr.Path("backups", "backups", backup)))
	tr.run(t, "certs", "init", "--dir", tr.Path("certs"))
	tr.run(t, "certs", "rotate", "add", "--dir", tr.Path("certs"))
}

// leaveTransitions kills the node while one stream is CREATING and another is UPDATING.
func (tr *trial) leaveTransitions(writer program) {
	t, node := tr.t, tr.Nodes()[0]
	tr.fillStream("splitting", "first")
	tr.stop(t, syscall.SIGTERM)
	node.Flags = []string{"--transition-delay", "5s"}
	tr.start(t, writer)
	tr.call(t, kinesis+"CreateStream", m{"StreamName": "creating", "ShardCount": 2})
	tr.call(t, kinesis+"SplitShard", m{"StreamName": "splitting", "ShardToSplit": shardID(0), "NewStartingHashKey": "1000"})
	tr.stop(t, syscall.SIGKILL)
	node.Flags = nil
}

func (tr *trial) noteShards(kind, stream string) {
	var ids []string
	for _, shard := range list(tr.call(tr.t, kinesis+"ListShards", m{"StreamName": stream}), "Shards") {
		ids = append(ids, text(shard, "ShardId"))
	}
	tr.note(kind, stream, ids...)
}
