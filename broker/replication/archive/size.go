package archive

import (
	"context"
	"math"
	"slices"
	"time"

	"shardstream/broker/storage/recordlog"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The metadata has the size of each shard's archive, for quotas. The leader adds its uploads. It takes
// all other sizes from listings: of expired chunks, and of those that a restore, a previous cluster or
// an older release has stored.

// expiredListings limits the listings with which a round weighs a shard's expired chunks.
const expiredListings = 4

// Bytes returns about how many bytes a shard has in the archive and in its leader's log. It counts each
// record once.
func Bytes(sh *pb.Shard, log *recordlog.Replica) uint64 {
	size, local := archivedSize(sh), log.Bytes()
	if from := stream.Offset(size.GetEnd()); from > log.Start() {
		_, local = log.Span(from, log.End(), math.MaxInt64/2)
	}
	return size.GetBytes() + uint64(max(0, local))
}

// archivedSize returns the measured size of a shard's chunks, or nil.
func archivedSize(sh *pb.Shard) *pb.ArchiveSize {
	if metadata.RestoredSize(sh) != nil {
		return nil
	}
	return sh.GetArchive().GetSize()
}

// isGivenUp reports whether the offsets [from, to) are none, or an operator has accepted their loss.
func isGivenUp(sh *pb.Shard, from, to uint64) bool {
	covers := func(r *pb.Recovery) bool { return !r.BehindEnd && r.Start <= from && to <= r.End }
	return from >= to || slices.ContainsFunc(sh.Recoveries, covers)
}

// listSizes returns one page of the chunks that end after an offset, and their sizes by key.
func (a *Archive) listSizes(ctx context.Context, dir string, o uint64) ([]object, map[string]int64, error) {
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	listed, err := a.cfg.Bucket.ListPage(ctx, dir, keyAfter(dir, o))
	var keys []string
	sizes := make(map[string]int64)
	for _, o := range listed {
		keys, sizes[o.Key] = append(keys, o.Key), o.Size
	}
	return parseKeys(dir, keys), sizes, err
}

// measure sets the archive's size in a shard's change. It first lists the archived chunks that the stored size does not cover
// yet, and then adds this round's uploads. If the time until is up, the next round continues the listing.
func (a *Archive) measure(ctx context.Context, j *job, until time.Time) error {
	if j.meta.GetArchive().GetUnsure() {
		return nil
	}
	for end := metadata.ArchivedEnd(j.meta); j.size().End < end; {
		if !time.Now().Before(until) {
			j.more = true
			return nil
		}
		size := j.size()
		reached, bytes, _, err := a.weigh(ctx, j, size.End, end)
		if err != nil {
			return err
		}
		j.edit().Size = &pb.ArchiveSize{End: reached, Bytes: size.Bytes + bytes}
	}
	if j.change.GetTo() != 0 {
		j.change.Size = &pb.ArchiveSize{End: j.change.To, Bytes: j.size().Bytes + j.uploaded}
	}
	return nil
}

// size returns how far the shard's archive is measured, including the job's change.
func (j *job) size() *pb.ArchiveSize {
	size, start := j.meta.GetArchive().GetSize(), j.meta.GetArchive().GetStart()
	if j.change != nil {
		size, start = j.change.Size, j.change.Start
	}
	if size.GetEnd() <= start {
		return &pb.ArchiveSize{End: start}
	}
	return size
}

// sizeFrom returns the archive's size without the chunks below a new start, by subtracting those chunks. It returns nil to
// make measure list the remaining chunks instead: if fewer offsets remain than have expired, if the expired chunks need more
// than expiredListings, or if some of them are missing, so that their size is unknown.
func (a *Archive) sizeFrom(ctx context.Context, j *job, start uint64) (*pb.ArchiveSize, error) {
	size, o := j.size(), j.meta.Archive.Start
	if start >= size.End || start-o > size.End-start {
		return nil, nil
	}
	rest := size.Bytes
	for listings := 0; o < start; listings++ {
		if listings == expiredListings {
			return nil, nil
		}
		reached, bytes, whole, err := a.weigh(ctx, j, o, start)
		if err != nil || !whole {
			return nil, err
		}
		o, rest = reached, rest-min(rest, bytes)
	}
	return &pb.ArchiveSize{End: size.End, Bytes: rest}, nil
}

// weigh returns the bytes of the archived offsets [from, reached), and whether chunks have all these offsets. It lists one
// page, so reached can be below to. Chunks can overlap, so each counts in proportion to the offsets that it contributes.
func (a *Archive) weigh(ctx context.Context, j *job, from, to uint64) (reached, bytes uint64, whole bool, _ error) {
	span, _ := spanAt(j.meta, from)
	dir, to := dirOf(span.ClusterId, j.id, span.Era), min(to, span.End)
	rest, sizes, err := a.listSizes(ctx, dir, from)
	if err != nil || len(rest) == 0 {
		return to, 0, false, err
	}
	for reached, whole = from, true; len(rest) > 0 && reached < to; {
		if rest[0].To <= reached {
			rest = rest[1:]
			continue
		}
		const overlapping = 16 // more chunks than deposed leaders store for one offset
		near := rest[:min(len(rest), overlapping)]
		c, ok := covering(near, reached)
		if !ok {
			c, whole = missingAt(near, reached, span), false
		}
		end := min(c.To, to)
		bytes += uint64(float64(sizes[c.key]) * (float64(end-reached) / float64(c.To-c.From)))
		reached = end
	}
	return reached, bytes, whole, nil
}
