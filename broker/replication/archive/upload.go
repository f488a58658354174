package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A node archives the shards that it leads in rounds. Only the last of these steps deletes anything (T1):
//
//  1. Find the marker in the bucket, and store a new stamp if an upload is due (stamps.go).
//  2. Once in each epoch, verify that a shard's newest chunks exist (check.go).
//  3. Upload the chunks that are due, and find the expired ones. Both steps have a time limit.
//  4. Check the marker and the stamp again, and commit the shards' changes to the metadata.
//  5. Trim each log, at most to the archived end in this node's metadata.

const (
	// workers is how many shards a node archives at once. Each worker holds about two chunks.
	workers = 4
	// maxSending limits the uploads, including those that have outlasted their rounds.
	maxSending = 2 * workers
	// uploadTime is how long a round starts uploads, and expireTime how long it then looks for expired
	// chunks. The next round continues at once.
	uploadTime = 2 * time.Second
	expireTime = uploadTime / 2
	// minQuiet is the shortest time between two incomplete chunks of a shard.
	minQuiet = time.Minute
	// expireEvery is how often a leader looks for a shard's expired chunks.
	expireEvery = 10 * time.Minute
	// changesAtOnce limits the size of a command.
	changesAtOnce = 5000
)

// progress is what a leader remembers of a shard during one epoch.
type progress struct {
	epoch     uint32
	compared  bool // the bucket's newest chunks match the log
	expiredAt time.Time
	expiredMs int64  // the cutoff at expiredAt
	expiredTo uint64 // the shard's DeletableEnd at expiredAt
	// verify has found the chunks below the offset reached, and all of them if verified is set. lack is
	// its last error, from the time lackAt.
	verified bool
	reached  uint64
	lack     error
	lackAt   time.Time
	// The first record from the offset oldest on arrived at oldestMs. oldestMs is 0 if that is unknown.
	oldest   uint64
	oldestMs int64
	// sending is the upload that has outlasted its round, or nil. sendErr is the error of the upload before it.
	sending *sending
	sendErr error
}

// job is one round's work on a shard.
type job struct {
	Shard
	*progress
	id        stream.ShardID
	meta      *pb.Shard
	start     uint64 // of the log, from before meta was read
	dir       string // for new chunks
	allowed   bool   // see Archive.Takes
	wanted    bool   // the stream keeps records for longer than the local time, or a disk needs room
	evictMs   int64  // records before this time leave the disks now
	trimmedMs int64  // the stream's TrimmedBeforeMs
	change    *pb.ArchiveChange
	uploaded  uint64 // bytes of the change's chunks
	more      bool   // the round ended before the shard's work
	err       error
}

// round uploads the records that are due, commits them to the metadata, and then trims the logs (T1).
// It reports whether more work is due.
func (a *Archive) round(ctx context.Context, leading func() []Shard) (more bool, err error) {
	if !a.inUse(a.control.Meta.State()) {
		return false, nil
	}
	unusable := a.join(ctx)
	archiveID := a.control.Meta.State().Cluster().GetArchive().GetId()
	jobs, lacking := a.jobs(leading())
	a.findOldestRecords(ctx, jobs)
	due := a.isAnyUploadDue(jobs, lacking)
	if unusable == nil {
		unusable = a.vouch(ctx, due)
	}
	if unusable == nil {
		a.doubt.Store(nil)
		a.uploadChunks(ctx, jobs, lacking, due)
		a.expireChunks(ctx, jobs, lacking)
	} else {
		a.doubt.Store(&failure{err: unusable})
	}
	jobErr := a.lastJobError(jobs, lacking)
	a.forgetStaleUploads(jobs)
	a.dueMs.Store(a.nextDueMs(jobs))
	if unusable != nil {
		return false, unusable
	}

	changes := changesOf(jobs)
	if len(changes) > 0 {
		if err := a.recheckBucket(ctx); err != nil {
			return false, err
		}
	}
	commitErr := a.commitChanges(ctx, archiveID, changes)
	a.trimLogs(ctx, jobs, lacking) // also after a failed commit, because trim reads the archived end from the metadata
	if commitErr != nil {
		return false, commitErr
	}
	more = slices.ContainsFunc(jobs, func(j *job) bool { return j.more })
	return more, jobErr
}

// findOldestRecords finds each shard's first record to upload.
func (a *Archive) findOldestRecords(ctx context.Context, jobs []*job) {
	parallel.Each(jobs, workers, func(_ int, j *job) {
		if ctx.Err() == nil {
			j.err = a.findOldest(j)
		}
	})
}

// isAnyUploadDue reports whether the round has a chunk to upload, and therefore needs a new stamp.
func (a *Archive) isAnyUploadDue(jobs []*job, lacking map[stream.ShardID]string) bool {
	return slices.ContainsFunc(jobs, func(j *job) bool {
		return lacking[j.id] == "" && j.lack == nil && a.isDue(j) && !j.onlyWaits()
	})
}

// uploadChunks verifies the shards' archives and uploads their due chunks. See work for stamped.
func (a *Archive) uploadChunks(ctx context.Context, jobs []*job, lacking map[stream.ShardID]string, stamped bool) {
	until := time.Now().Add(uploadTime)
	parallel.Each(jobs, workers, func(_ int, j *job) {
		if ctx.Err() == nil && j.err == nil && lacking[j.id] == "" {
			j.err = a.work(ctx, j, stamped, until)
		}
	})
}

// expireChunks adds the expired chunks and the archive's size to each shard's change, even if its upload has failed.
func (a *Archive) expireChunks(ctx context.Context, jobs []*job, lacking map[stream.ShardID]string) {
	until := time.Now().Add(expireTime)
	parallel.Each(jobs, workers, func(_ int, j *job) {
		if ctx.Err() == nil && lacking[j.id] == "" {
			expireErr := a.expire(ctx, j, until)
			measureErr := a.measure(ctx, j, until)
			j.err = cmp.Or(j.err, expireErr, measureErr)
		}
	})
}

// lastJobError returns the last of the shards' errors that an operator must know of, or nil.
func (a *Archive) lastJobError(jobs []*job, lacking map[stream.ShardID]string) (last error) {
	for _, j := range jobs {
		err := j.err
		if node := lacking[j.id]; node != "" && j.oldestMs != 0 {
			err = fmt.Errorf("broker %s has a replica, but no access to the archive: give all brokers the same --archive", node)
		}
		if err != nil && stream.KindOf(err) != stream.NotLeader && !isPostponed(err) {
			last = fmt.Errorf("can't archive %s: %w", a.title(j.id), err)
		}
	}
	return last
}

// forgetStaleUploads drops the unfinished uploads that no later round may commit.
func (a *Archive) forgetStaleUploads(jobs []*job) {
	for _, j := range jobs {
		if j.oldestMs == 0 || a.usable() != nil { // without the marker, the upload may have gone to another bucket
			j.forgetUpload()
		}
	}
}

// nextDueMs returns the earliest time at which an incomplete chunk is due, or 0 if no record waits.
func (a *Archive) nextDueMs(jobs []*job) (earliest int64) {
	for _, j := range jobs {
		dueMs := j.oldestMs + a.quiet().Milliseconds()
		if j.oldestMs != 0 && (earliest == 0 || dueMs < earliest) {
			earliest = dueMs
		}
	}
	return earliest
}

func changesOf(jobs []*job) (changes []*pb.ArchiveChange) {
	for _, j := range jobs {
		if j.change != nil {
			changes = append(changes, j.change)
		}
	}
	return changes
}

// recheckBucket returns an error if the bucket was emptied, unmounted or replaced during the uploads.
func (a *Archive) recheckBucket(ctx context.Context) error {
	if err := a.join(ctx); err != nil {
		return err
	}
	return a.findOwnStamp(ctx)
}

// commitChanges proposes the changes to the metadata. It continues after a failed command, and returns the last error.
func (a *Archive) commitChanges(ctx context.Context, archiveID string, changes []*pb.ArchiveChange) (last error) {
	for some := range slices.Chunk(changes, changesAtOnce) {
		c := &pb.ArchiveShards{NodeId: a.control.Node, Incarnation: a.incarnation, ArchiveId: archiveID, Changes: some}
		if err := a.propose(ctx, &pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: c}}); err != nil {
			last = err
		}
	}
	return last
}

// trimLogs trims the shards whose archive is verified, and whose replicas all have access to it (T1).
func (a *Archive) trimLogs(ctx context.Context, jobs []*job, lacking map[stream.ShardID]string) {
	for _, j := range jobs {
		if lacking[j.id] == "" && j.verified && ctx.Err() == nil {
			a.trim(j)
		}
	}
}

// jobs returns the work on the shards. For each shard that has a replica on a broker without access
// to the archive, it also returns that broker. Such a shard keeps its records on the disks.
func (a *Archive) jobs(shards []Shard) (jobs []*job, lacking map[stream.ShardID]string) {
	known := a.progress
	a.progress, lacking = make(map[stream.ShardID]*progress), make(map[stream.ShardID]string)
	for _, s := range shards {
		id, status := s.Key().Shard, s.Status()
		state := a.control.Meta.State()
		of, sh := state.Stream(uint64(id.Stream)), state.Shard(uint64(id.Stream), id.Number)
		leadsThisEpoch := status.Leading && sh.GetEpoch() == uint32(status.Epoch)
		if metadata.IsLedger(of) || !leadsThisEpoch || of.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING {
			continue
		}
		p := known[id]
		if p == nil || p.epoch != sh.Epoch {
			p = &progress{epoch: sh.Epoch}
		}
		a.progress[id] = p
		allowed, evictMs := a.Takes(of), a.evictBefore(sh)
		jobs = append(jobs, &job{
			Shard: s, progress: p, id: id, meta: sh, start: uint64(status.Start),
			dir:     dirOf(state.Cluster().GetId(), id, metadata.Era(sh)),
			allowed: allowed, wanted: allowed && (a.outlasts(of) || evictMs != 0), evictMs: evictMs, trimmedMs: of.TrimmedBeforeMs,
		})
		for _, r := range sh.Replicas {
			if r.State != pb.ReplicaState_REPLICA_STATE_LOST && !slices.Contains(state.Cluster().GetArchive().GetNodes(), r.NodeId) {
				lacking[id] = r.NodeId
			}
		}
	}
	for id, p := range known {
		if a.progress[id] != p {
			p.forgetUpload()
		}
	}
	return jobs, lacking
}

// quiet returns how long a record waits for its chunk to become complete.
func (a *Archive) quiet() time.Duration { return max(a.cfg.After, minQuiet) }

// next returns the first offset to upload.
func (j *job) next() uint64 { return max(metadata.ArchivedEnd(j.meta), j.start, j.change.GetTo()) }

func (j *job) edit() *pb.ArchiveChange {
	if j.change == nil {
		old := j.meta.GetArchive()
		j.change = &pb.ArchiveChange{
			StreamId: uint64(j.id.Stream), Shard: j.id.Number, Epoch: j.epoch,
			Start: old.GetStart(), FirstMs: old.GetFirstMs(), Size: old.GetSize(),
		}
	}
	return j.change
}

// findOldest finds the arrival time of the first record to upload.
func (a *Archive) findOldest(j *job) error {
	if j.wanted && j.oldestMs != 0 && j.oldest == j.next() {
		return nil
	}
	j.oldest, j.oldestMs = j.next(), 0
	if !j.wanted {
		return nil
	}
	r, err := j.Replica.Read(stream.Offset(j.oldest), 0, 1, 1)
	if len(r.Batches) > 0 {
		j.oldestMs = r.Batches[0].Arrival()
	}
	return err
}

// mayBeIncomplete reports whether a shard's next chunk must not wait for more records.
func (a *Archive) mayBeIncomplete(j *job) bool {
	return j.meta.State == pb.ShardState_SHARD_STATE_CLOSED || j.oldestMs < j.evictMs ||
		a.control.Clock.ArrivalMs()-j.oldestMs >= a.quiet().Milliseconds()
}

// isDue reports whether a shard's next chunk should be uploaded now. It estimates the waiting bytes from their share of the
// log's offsets. These are stored bytes, whereas a chunk is complete by its decompressed size. So several complete chunks of
// compressed batches can wait, but no longer than an incomplete chunk.
func (a *Archive) isDue(j *job) bool {
	if j.oldestMs == 0 {
		return false
	}
	status := j.Status()
	waiting := float64(j.Log.Bytes()) * float64(uint64(status.HighWatermark)-j.next()) / float64(max(1, status.End-status.Start))
	return j.sending != nil || a.mayBeIncomplete(j) || waiting >= float64(a.cfg.ChunkBytes)
}

// work prepares a shard's change. The change is valid even if work returns an error. It uploads only
// if stamped is set, which means that this round has stored a stamp.
func (a *Archive) work(ctx context.Context, j *job, stamped bool, until time.Time) error {
	if j.meta.GetArchive().GetUnsure() {
		err := a.findEnd(ctx, j)
		j.more = err == nil
		return err
	}
	if !j.verified {
		if err := a.verify(ctx, j, until); !j.verified {
			return err
		}
	}
	for stamped && a.isDue(j) {
		if j.sending == nil {
			j.more = !time.Now().Before(until)
			if j.more {
				break
			}
			if err := a.beginUpload(ctx, j, a.mayBeIncomplete(j)); err != nil || j.sending == nil {
				return err
			}
			j.sending.await(until.Add(uploadTime))
		}
		uploaded, err := j.finishUpload()
		if err == nil {
			err = a.findOldest(j)
		}
		if err != nil || !uploaded {
			return err
		}
	}
	return nil
}

// compare checks the chunks that earlier leaders have stored but not committed. They differ from the
// log if the cluster was started from old copies of all its disks. Readers could not tell such chunks
// from the right ones (T3).
func (a *Archive) compare(ctx context.Context, j *job) error {
	return a.eachObject(ctx, j.dir, j.next(), func(c object) (bool, error) {
		r, err := j.Replica.Read(stream.Offset(c.To-1), 0, 1, 1)
		differs := uint64(r.HighWatermark) < c.To
		if len(r.Batches) > 0 {
			b := r.Batches[0]
			differs = uint64(b.Base()) < c.To && (uint64(b.End()) != c.To || b.Arrival() != c.LastMs)
		}
		if err == nil && differs {
			err = fmt.Errorf("%s has records that the shard lacks, so the cluster has gone back in time: move that object and the later ones of %s elsewhere", c.key, j.dir)
		}
		return true, err
	})
}

// eachObject calls f for the chunks of a directory that end after an offset, while f returns true.
func (a *Archive) eachObject(ctx context.Context, dir string, o uint64, f func(object) (bool, error)) error {
	for after := keyAfter(dir, o); ; {
		keys, err := a.list(ctx, dir, after)
		if err != nil || len(keys) == 0 {
			return err
		}
		for _, c := range parseKeys(dir, keys) {
			if more, err := f(c); err != nil || !more {
				return err
			}
		}
		after = keys[len(keys)-1]
	}
}

// findEnd settles an unsure archived end in a successor cluster. The previous cluster may have archived and trimmed more than
// the recovered metadata knows, which leaves a gap between the archived end and the log's start. findEnd lists the previous
// cluster's directory, and extends the archive over the gap, at most to the log's start.
//
// Offsets in the gap that no chunk has have either expired or been lost; see missing. If they may be lost, the archive covers
// them too, so that readers get an error and do not skip them (T3).
func (a *Archive) findEnd(ctx context.Context, j *job) error {
	old, end := j.meta.Archive, metadata.ArchivedEnd(j.meta)
	if j.edit().Found = true; j.start <= end {
		return nil
	}
	span, change := old.Spans[len(old.Spans)-1], j.change
	dir, afterMs := dirOf(span.ClusterId, j.id, span.Era), max(span.LastMs, old.FirstMs, j.meta.CreatedMs)
	err := a.eachObject(ctx, dir, end, func(c object) (bool, error) {
		// The archive may begin with this chunk.
		if from := min(c.From, j.start); change.To == 0 && old.Start == end && from > end && !a.missing(j, dir, end, from, afterMs, c.firstMs) {
			change.Start, change.FirstMs = from, c.firstMs
		}
		change.From, change.To = end, min(c.To, j.start)
		change.LastMs = max(change.LastMs, c.LastMs)
		return c.To < j.start, nil
	})
	if found := max(end, change.To); err == nil && found < j.start {
		// Missing records arrived before the recovery, and before the log's first record.
		beforeMs := a.control.Meta.State().Cluster().GetRefoundedMs()
		if first, _ := j.Log.Read(stream.Offset(j.start), j.Log.End(), 1); len(first) > 0 {
			beforeMs = first[0].Arrival()
		}
		if a.missing(j, dir, found, j.start, max(afterMs, change.LastMs), beforeMs) {
			change.From, change.To = end, j.start
			change.LastMs = beforeMs
		}
	}
	if err != nil {
		j.change = nil
	}
	return err
}

// missing reports whether the offsets [from, to), which neither the log nor a chunk has, may belong to
// records that have not expired. They arrived between afterMs and beforeMs, which is 0 if unknown.
func (a *Archive) missing(j *job, dir string, from, to uint64, afterMs, beforeMs int64) bool {
	switch {
	case isGivenUp(j.meta, from, to), to <= uint64(j.Trimmed):
	case beforeMs != 0 && beforeMs < j.Cutoff:
	case afterMs >= j.Cutoff || j.allowed: // records that are not archived leave the log only when they expire
		a.logger.Warn("the archive lacks chunks of the previous cluster, and readers wait for them: "+remedy, "shard", j.id, "from", from, "to", to, "directory", dir)
		return true
	}
	return false
}

// trim deletes the records from the log that are archived according to the metadata (T1), and older than the local time or
// evicted.
//
// If a trim stops at a time and not at an offset, the log learns the arrival time of its new first record, which each read
// needs. So if the log continues after the archive, and no disk needs room, trim stops at the time of the last archived batch
// at the latest.
func (a *Archive) trim(j *job) {
	sh := a.shardOf(j.id)
	end, before := stream.Offset(metadata.ArchivedEnd(sh)), max(j.evictMs, a.control.Clock.ArrivalMs()-a.cfg.After.Milliseconds())
	if j.Log.End() > end && j.evictMs == 0 {
		before = min(before, metadata.ArchivedMs(sh))
	}
	if j.Log.Start() < end {
		j.TrimBefore(before, end)
	}
}
