package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// tipsCompared limits the reads with which a run compares a shard with its chunks.
	tipsCompared = 3
	// rivalTime is how long a cluster counts as running after a backup.
	rivalTime = 25 * time.Hour
)

// divergence is evidence that a cluster is not the one that wrote a series. It was started from old
// copies of all its disks, or such a copy runs beside it.
type divergence string

func (d divergence) Error() string { return string(d) }

// chooseSeries finds the series that the cluster continues, or starts one. It refuses a bucket that
// belongs to an unrelated cluster.
func (c *creator) chooseSeries(ctx context.Context, all *catalog, view *metadata.View) (warnings []string, err error) {
	if err := all.admit(view.Cluster); err != nil {
		return nil, err
	}
	id, note := view.Cluster.GetId(), metadata.BackupNote(view.Cluster, c.Location)
	if name := note.GetOutcome().GetName(); name != "" && !slices.Contains(all.names, name) {
		warnings = append(warnings, fmt.Sprintf("the location lacks the backup %s, which this cluster made there: "+
			"it was emptied, is not mounted, or is an older copy. This run copies what is missing", name))
	}
	candidates := []string{id}
	noted := IsSeries(note.GetSeries()) && clusterOf(note.GetSeries()) == id
	if noted {
		candidates[0] = note.Series
	}
	for _, s := range all.series {
		// The note would name a series that this cluster has announced.
		if clusterOf(s.Cluster) == id && s.Cluster != candidates[0] && s.last != nil && !(noted && s.last.Announced) {
			candidates = append(candidates, s.Cluster)
		}
	}
	var found divergence
	for _, c.series = range candidates {
		if err := c.compare(ctx, all.find(c.series), view); !errors.As(err, &found) {
			return warnings, err
		}
	}
	c.series, c.have, c.previous = fmt.Sprintf("%s.%08x", id, rand.Uint32()), nil, nil
	return append(warnings, fmt.Sprintf("this cluster has gone back in time, or a copy of its disks backs up here too: %s. "+
		"The earlier backups stay as they are. This cluster copies all its records again, under the name %s", found, c.series)), nil
}

// admit refuses a bucket that has only backups of unrelated clusters, or whose newest backup is from
// the future. A restore would take that backup.
func (c *catalog) admit(cluster *pb.ClusterInfo) error {
	if n := len(c.names); n > 0 && time.Until(TimeOf(c.names[n-1])) > clockSlack {
		return fmt.Errorf("%s%s is from the future: correct this machine's clock, or delete that object", manifestsDir, c.names[n-1])
	}
	var refusal error
	for _, s := range c.series {
		if clusterOf(s.Cluster) == cluster.GetId() || s.last != nil && s.last.Origin == metadata.OriginID(cluster) {
			return nil
		} else if s.last != nil {
			refusal = fmt.Errorf("this location has backups of another cluster, %s: name an empty directory or another prefix", s.Cluster)
		}
	}
	return refusal
}

// compare loads the chunks of c.series, and returns a divergence if the cluster lacks something that the
// series has. s is nil if the series has no backup yet.
func (c *creator) compare(ctx context.Context, s *series, view *metadata.View) (err error) {
	c.previous = make(map[string]part)
	if s != nil && s.last != nil {
		if err := compareMetadata(s, view); err != nil {
			return err
		}
		for _, p := range s.last.Parts {
			c.previous[p.dir(c.series)] = *p
		}
	}
	if c.have, err = listChunks(ctx, c.bucket, c.series); err != nil {
		return err
	}
	return each(ctx, append(partsOf(view, true), partsOf(view, false)...), func(ctx context.Context, p *part) error {
		for _, tip := range tips(c.have[p.dir(c.series)]) {
			differs, err := c.differs(ctx, shardOf(view, p.Shard), tip)
			switch {
			case errors.Is(err, ErrGone), errors.Is(err, ErrUnreadable):
				return nil
			case err != nil:
				return err
			case differs:
				return divergence(title(view, p.Shard) + " lacks records that the location has")
			}
		}
		return nil
	})
}

// compareMetadata returns a divergence if the cluster's metadata does not descend from that of a
// series' last backup.
func compareMetadata(s *series, now *metadata.View) error {
	if s.last.Announced && s.lastName() > now.Cluster.GetLatestBackup() {
		return divergence("it has not made the backup " + s.lastName())
	}
	// The other checks are for backups that were not announced.
	if now.Index < s.view.Index || now.Cluster.GetNextStreamId() < s.view.Cluster.GetNextStreamId() {
		return divergence("its metadata is older than that of the backup " + s.lastName())
	}
	for _, p := range s.last.Parts {
		was, is := s.view.Stream(uint64(p.Shard.Stream)), now.Stream(uint64(p.Shard.Stream))
		shard := shardOf(now, p.Shard)
		if is != nil && (is.CreatedMs != was.CreatedMs || p.Shard.Number >= is.NextShardNumber) || shard != nil && metadata.Era(shard) < p.Era {
			return divergence(fmt.Sprintf("it does not know %s as the backup %s has it", title(s.view, p.Shard), s.lastName()))
		}
	}
	return nil
}

// tips returns the last chunks that no other chunk follows. There are several if runs have overlapped.
func tips(chunks []object) (found []object) {
	followed := make(map[uint64]bool)
	for _, c := range slices.Backward(chunks) {
		if followed[c.From] = true; !followed[c.To] {
			found = append(found, c)
		}
	}
	slices.SortFunc(found, func(x, y object) int { return cmp.Compare(y.To, x.To) })
	return found[:min(len(found), tipsCompared)]
}

// differs reports whether the shard lacks the last record of a chunk. It uses the archive only if the
// metadata does not decide, and only while the archive answers.
func (c *creator) differs(ctx context.Context, shard *pb.Shard, tip object) (differs bool, err error) {
	read := func(ctx context.Context) error {
		r, err := c.source.Read(ctx, metadata.ShardID(shard), tip.To-1)
		if err != nil {
			return err
		}
		if differs = r.HighWatermark < tip.To; len(r.RawBatches) == 0 || tip.isHole() {
			return nil
		}
		b, err := stream.CheckBatch(r.RawBatches[0])
		differs = err == nil && uint64(b.Base()) < tip.To && (uint64(b.End()) != tip.To || b.Arrival() != tip.LastMs)
		return err
	}
	archivedEnd, archivedMs := metadata.ArchivedEnd(shard), metadata.ArchivedMs(shard)
	switch {
	case tip.To == shard.FinalOffset && tip.LastMs == shard.LastArrivalMs, tip.To == archivedEnd && tip.LastMs == archivedMs:
	case tip.To > archivedEnd || archivedMs == 0:
		err = read(ctx)
	case !c.tryArchive(ctx, read):
		differs = tip.To > shard.Archive.Start && tip.LastMs > archivedMs
	}
	return differs, err
}

// addOthers adds what the catalog from before the backup shows of other clusters.
func (r *Result) addOthers(all *catalog) {
	for _, s := range all.series {
		if s.Cluster == r.Cluster {
			continue
		}
		r.Others = append(r.Others, s.Cluster)
		if at := TimeOf(s.lastName()); s.lastName() != r.FromBackup && at.After(r.Refounded) && time.Since(at) < rivalTime {
			r.Rival = s.Cluster
			r.Warnings = append(r.Warnings, fmt.Sprintf(
				"the location also has backups of cluster %s; the last is %s. If both clusters run, give each its own location", s.Lineage, s.lastName()))
		}
	}
}
