package lag

import (
	"fmt"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A checkpoint is lost if the shard no longer has its record, because a recovery or an older disk has given the record's
// offset to another one. Gateways refuse such a checkpoint, so the application needs a rewind.

// examineNewest makes the measurement compare an application's newest checkpoint with its record. A comparison can cost a read
// of the disk, and one is enough: a disk rollback that loses any of the checkpoints loses the newest.
func (n *Consumer) examineNewest() {
	var newest *Shard
	for i, row := range n.Shards {
		if row.next > 0 && row.afterMs > 0 && (newest == nil || row.afterMs > newest.afterMs) {
			newest = &n.Shards[i]
		}
	}
	if newest != nil {
		newest.examined = true
	}
}

// findsLost reports whether gateways refuse a row's checkpoint.
func (p *probe) findsLost(m *metadata.View, row *Shard) bool {
	evidence := metadata.Evidence{Shard: p.answer}
	if _, isNeeded := row.claim.Witness(p.shard); row.examined && isNeeded {
		evidence.Witness = p.answer.Readers[row.reader+1]
	}
	return row.claim.IsLost(m, p.shard, evidence, p.nowMs)
}

// reportLostCheckpoint notes that an application can't continue in a shard. If the metadata has a recovery that explains the
// loss, the message says so. Otherwise either a disk was rolled back, or the checkpoint belongs to another stream, and the
// message names both.
func (n *Consumer) reportLostCheckpoint(row *Shard, shard *pb.Shard) {
	const remedy = "stop it, and rewind it to a time before the loss"
	n.facts.obstacle = wording{"can't continue, because the record of its checkpoint is lost", n.seeDescription()}
	if freed, isFreed := metadata.FreedFrom(shard, 0); isFreed && freed < row.next {
		n.lost = fmt.Sprintf("a recovery has given up the record of its checkpoint in shard %d, so it can't continue: %s", row.Number, remedy)
		return
	}
	n.lost = fmt.Sprintf("the record of its checkpoint in shard %d is lost, so it can't continue: if a disk was rolled back, %s "+
		"with --stream %s; otherwise %s", row.Number, remedy, n.Stream, foreignProblem(row.Number, n.Stream))
	if n.inferred { // a rewind must not rely on the inference
		row.State, n.Problem = Foreign, n.lost
	}
}
