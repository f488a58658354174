package shards

import (
	"context"
	"slices"
	"time"

	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file removes records from the logs: those that have expired, and those that contradict the archive after an
// operator has recovered a shard.

const (
	// trimEvery is how often leaders look for expired records in their logs. Reads never return expired
	// records, even before a trim.
	trimEvery = time.Minute
	// trimSlack is how long an expired record may wait for its trim, if the trim must search the disk.
	trimSlack = 10 * time.Minute
)

// expire removes expired records of the shards that this node leads, until ctx ends.
func (h *Host) expire(ctx context.Context) {
	for wait.For(ctx, trimEvery) == nil {
		h.each(func(s *hosted) { h.trim(s, h.cutoff(s)) })
	}
}

// trim removes a shard's records before the cutoff. Finding the cutoff's offset costs a read of the disk. So trim skips the
// expired records unless the oldest has waited for trimSlack, the disk is full, or all records have expired, which needs no
// search. It always removes the records that a user or a size limit has trimmed.
func (h *Host) trim(s *hosted, cutoff int64) {
	oldest, _ := s.log.Arrival(s.log.Start())
	if oldest > cutoff-trimSlack.Milliseconds() && s.log.LastArrival() >= cutoff && !h.records.DiskFull() {
		cutoff = min(cutoff, s.stream.trimmedMs.Load()) // applyTrims misses a shard that has no leader at that moment
	}
	h.freeTrimmed(s)
	s.Expire(cutoff)
	expired, id := s.log.Start(), s.Key().Shard
	if a := h.meta.State().Shard(uint64(id.Stream), id.Number).GetArchive(); a != nil {
		expired = stream.Offset(a.Start)
	}
	s.log.ForgetEpochs(expired)
}

// onDiskFor returns how long a stream's records stay on this node's disk.
func (h *Host) onDiskFor(s *pb.Stream) time.Duration {
	if metadata.IsLedger(s) {
		return recordlog.UntilTrimmed
	}
	retention := metadata.Retention(s)
	if h.archiveAfter > 0 {
		return min(retention, h.archiveAfter)
	}
	return retention
}

// alignWithArchive makes the log from which an operator has recovered a shard continue the archive (T3). It does nothing for
// other replicas, whose s.recovered is nil. The chosen log can contradict the archive in three ways:
//   - It ends before the archive does. It then restarts empty at the archived end, so that new records get later offsets.
//   - It has a hole at archived offsets. It is trimmed past these, so that readers get them from the archive.
//   - Its batch at the archived end is not the archive's last batch. It is trimmed past that batch.
func (h *Host) alignWithArchive(s hosting) error {
	log, end := h.records.Replica(s.key), stream.Offset(metadata.ArchivedEnd(s.recovered))
	if log.End() < end && s.recovered.GetSpare() == 0 { // with a spare, another member has the rest
		// The journal makes the restart durable before the epoch in which the replica leads.
		h.stopServing(s.key.Shard)
		return log.Restart(end, func(error) {})
	}
	for _, r := range s.recovered.GetRecoveries() {
		if !r.BehindEnd && r.ReplicaId == uint64(s.key.Replica) && stream.Offset(r.Start) < end {
			log.TrimTo(min(stream.Offset(r.End), end)) // the archive may have the records of this hole
		}
	}
	if log.Start() < end {
		// A deposed leader's copy can have uncommitted records at archived offsets. The archive's records
		// were acknowledged, so readers must get those.
		last, _ := log.Read(end-1, end, 1) // damage has its own report
		if len(last) > 0 && (last[0].End() != end || last[0].Arrival() != metadata.ArchivedMs(s.recovered)) {
			log.TrimTo(last[0].End())
		}
	}
	return nil
}

// endedByRecovery returns the copies that an operator's recovery of the shard has ended.
// They may have records that were given up, so they must be set aside and not deleted.
func endedByRecovery(shard *pb.Shard, copies []stream.ReplicaKey) (ended []stream.ReplicaKey) {
	for _, key := range copies {
		if slices.ContainsFunc(shard.Recoveries, func(r *pb.Recovery) bool { return slices.Contains(r.Ended, uint64(key.Replica)) }) {
			ended = append(ended, key)
		}
	}
	return ended
}
