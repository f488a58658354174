package archive

import (
	"context"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/stream"
)

// sending is the upload of the chunk for the offsets [from, to). A slow upload outlasts its round, so that it holds up no
// other shard. A later round commits it, unless the marker or the stamp was missing in between (T1).
type sending struct {
	dir             string
	after           uint64 // the archived end at the upload's start
	from, to        uint64
	firstMs, lastMs int64
	cancel          context.CancelFunc
	late            atomic.Bool // its round no longer waits

	done  chan struct{} // the fields below are valid when it is closed
	bytes uint64
	err   error
}

// await waits for the upload's end, or until a time.
func (s *sending) await(until time.Time) {
	select {
	case <-s.done:
	case <-time.After(time.Until(until)):
		s.late.Store(true)
	}
}

// onlyWaits reports whether the shard has nothing to commit or report until its upload ends, and so needs no new stamp.
func (j *job) onlyWaits() bool {
	return j.sending != nil && !wait.IsClosed(j.sending.done) && j.sendErr == nil
}

// archivedEnd returns the archive's end after the job's change.
func (j *job) archivedEnd() uint64 { return max(metadata.ArchivedEnd(j.meta), j.change.GetTo()) }

// isArchiveEmpty reports whether the archive has no visible record of the shard.
func (j *job) isArchiveEmpty() bool { return j.archivedEnd() == j.meta.GetArchive().GetStart() }

// beginUpload sets j.sending if the shard has a next chunk, and the node has room for another upload. incomplete allows a
// chunk that is smaller than Config.ChunkBytes.
func (a *Archive) beginUpload(ctx context.Context, j *job, incomplete bool) error {
	select {
	case a.uploads <- struct{}{}:
	default:
		return nil // the end of a late upload starts a round
	}
	batches, err := a.nextBatches(ctx, j, incomplete)
	if len(batches) == 0 {
		<-a.uploads
		return err
	}
	last := batches[len(batches)-1]
	// The chunk joins the previous one, even if the log has a hole there, or its records have expired.
	s := &sending{
		dir: j.dir, after: j.archivedEnd(), from: j.archivedEnd(), to: uint64(last.End()),
		firstMs: batches[0].Arrival(), lastMs: last.Arrival(), done: make(chan struct{}),
	}
	if j.isArchiveEmpty() {
		s.from = j.next()
	}
	ctx, s.cancel = context.WithCancel(ctx)
	j.sending = s
	a.background.Go(func() {
		defer s.cancel()
		s.bytes, s.err = a.store(ctx, s.dir, s.from, s.to, batches, true)
		<-a.uploads
		close(s.done)
		if s.late.Load() {
			wait.Wake(a.wake)
		}
	})
	return nil
}

// nextBatches returns the batches of the shard's next chunk, or none. A read that ends at the high watermark has not filled a
// chunk, so its batches count only if incomplete is set.
func (a *Archive) nextBatches(ctx context.Context, j *job, incomplete bool) ([]stream.Batch, error) {
	if _, err := j.Latest(); err != nil {
		return nil, nil // a new leader does not know yet which chunks its predecessor may have stored
	}
	if !j.compared {
		if err := a.compare(ctx, j); err != nil {
			return nil, err
		}
		j.compared = true
	}
	next := j.next()
	r, err := j.readChunk(ctx, stream.Offset(next), a.cfg.ChunkBytes)
	// If a trim has passed next meanwhile, the read has skipped records, which the chunk would show as a hole.
	if err != nil || len(r.Batches) == 0 || uint64(j.Log.Start()) > next {
		return nil, err
	}
	if r.Batches[len(r.Batches)-1].End() == r.HighWatermark && !incomplete {
		return nil, nil
	}
	return r.Batches, nil
}

// finishUpload adds the chunk of j.sending to the job's change if its upload has succeeded, and reports whether it has.
func (j *job) finishUpload() (bool, error) {
	s := j.sending
	if !wait.IsClosed(s.done) {
		return false, j.sendErr // a failure stays in the status until an upload succeeds
	}
	j.sending, j.sendErr = nil, s.err
	// The metadata may have refused the chunk before this one.
	if s.err != nil || s.dir != j.dir || s.after != j.archivedEnd() {
		return false, s.err
	}
	j.uploaded += s.bytes
	change := j.edit()
	if j.isArchiveEmpty() {
		change.Start, change.FirstMs = s.from, s.firstMs
		change.Size = nil
	}
	if change.To == 0 {
		change.From = s.from
	}
	change.To, change.LastMs = s.to, s.lastMs
	return true, nil
}

// forgetUpload ends the shard's late upload, if it has one.
func (p *progress) forgetUpload() {
	if p.sending != nil {
		p.sending.cancel()
		p.sending = nil
	}
}

// store uploads the chunk of the offsets [from, to), and returns the size that a listing shows.
func (a *Archive) store(ctx context.Context, dir string, from, to uint64, batches []stream.Batch, mayCompress bool) (uint64, error) {
	a.encoding <- struct{}{}
	key, content := encode(dir, from, to, batches, mayCompress)
	<-a.encoding
	if err := a.put(ctx, key, content); err != nil {
		return 0, err
	}
	a.uploaded.Add(int64(len(content)))
	return uint64(len(content)), nil
}
