package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file decides which series a run continues. A series is the backups of one cluster, which share their
// chunks. Old copies of a cluster's disks have its id but may have other records, so they start a new series.

// rivalTime is how long a cluster counts as running after a backup.
const rivalTime = 25 * time.Hour

// divergence is evidence that a cluster is not the one that wrote a series. It was started from old
// copies of all its disks, or such a copy runs beside it.
type divergence string

func (d divergence) Error() string { return string(d) }

// chooseSeries finds the series that the cluster continues, or starts one, and loads its inventory. It refuses a bucket that
// belongs to an unrelated cluster.
//
// A run announces its backup by storing the series and the name in the cluster's note for the location. So the first candidate is
// the series in that note, or else the one that has the cluster's ID as its name. The other series of this cluster ID follow,
// unless the note shows that another copy of the cluster has announced them. The run continues the first candidate from which the
// cluster has not diverged.
func (c *creator) chooseSeries(ctx context.Context, all *catalog, view *metadata.View) (warnings []string, err error) {
	if err := all.admit(view.Cluster); err != nil {
		return nil, err
	}
	id, note := view.Cluster.GetId(), metadata.BackupNote(view.Cluster, c.Location)
	lacksNoted, err := c.lacksBackup(ctx, all, note.GetOutcome().GetName())
	if err != nil {
		return nil, err
	}
	if lacksNoted {
		warnings = append(warnings, fmt.Sprintf("the location lacks the backup %s, which this cluster made there: "+
			"it was emptied, is not mounted, or is an older copy. This run copies what is missing", note.Outcome.Name))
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
	c.series, c.have, c.last = fmt.Sprintf("%s.%08x", id, rand.Uint32()), newInventory(nil), nil
	return append(warnings, fmt.Sprintf("this cluster has gone back in time, or a copy of its disks backs up here too: %s. "+
		"The earlier backups stay as they are. This cluster copies all its records again, under the name %s", found, c.series)), nil
}

// lacksBackup reports whether the bucket lacks the manifest of a backup. The name may be empty.
func (c *creator) lacksBackup(ctx context.Context, all *catalog, name string) (bool, error) {
	if name == "" || slices.Contains(all.names, name) {
		return false, nil
	}
	found, _, err := bucket.ListSome(ctx, c.bucket, manifestsDir+name, "", 1)
	return len(found) == 0, err
}

// admit refuses a bucket that has only backups of unrelated clusters, or whose newest backup is from
// the future. A restore would take that backup.
func (c *catalog) admit(cluster *pb.ClusterInfo) error {
	if n := len(c.names); n > 0 && time.Until(TimeOf(c.names[n-1])) > clockSlack {
		return fmt.Errorf("%s%s is from the future: correct this machine's clock, or delete that object", manifestsDir, c.names[n-1])
	}
	var refusal error
	for _, s := range c.series {
		sameCluster := clusterOf(s.Cluster) == cluster.GetId()
		sameOrigin := s.last != nil && s.last.Origin == metadata.OriginID(cluster)
		if sameCluster || sameOrigin {
			return nil
		}
		if s.last != nil {
			refusal = fmt.Errorf("this location has backups of another cluster, %s: name an empty directory or another prefix", s.Cluster)
		}
	}
	return refusal
}

// compare loads the inventory of c.series, and returns a divergence if the cluster lacks something that the
// series has. s is nil if the series has no backup yet.
func (c *creator) compare(ctx context.Context, s *series, view *metadata.View) error {
	c.last = nil
	if s != nil && s.last != nil {
		if err := compareMetadata(s, view); err != nil {
			return err
		}
		c.last, c.lastTime = s.last, TimeOf(s.lastName())
	}
	c.have = newInventory(c.last)
	parts := append(partsOf(view, true), partsOf(view, false)...)
	if err := c.findLeftovers(ctx, parts); err != nil {
		return err
	}
	return each(ctx, parts, func(ctx context.Context, p *part) error {
		for _, tip := range c.have.of(p).tips {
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
		streamDiffers := is != nil && (is.CreatedMs != was.CreatedMs || p.Shard.Number >= is.NextShardNumber)
		shardIsOlder := shard != nil && metadata.Era(shard) < p.Era
		if streamDiffers || shardIsOlder {
			return divergence(fmt.Sprintf("it does not know %s as the backup %s has it", title(s.view, p.Shard), s.lastName()))
		}
	}
	return nil
}

// differs reports whether the shard lacks the last record of a chunk, or has another record at its offset. The record's arrival
// time tells the two apart.
//
// If the metadata has the same end and time for the closed shard or its archive, no read is needed. Otherwise differs reads the
// record. If the record is archived and the archive does not respond, the backup must not fail for that. The record then differs
// only if the tip is newer than the archive's last record.
func (c *creator) differs(ctx context.Context, shard *pb.Shard, tip tip) (differs bool, err error) {
	read := func(ctx context.Context) error {
		r, err := c.source.Read(ctx, metadata.ShardID(shard), tip.End-1, 1)
		if err != nil {
			return err
		}
		differs = r.HighWatermark < tip.End
		if len(r.RawBatches) == 0 || tip.Hole {
			return nil
		}
		b, err := stream.CheckBatch(r.RawBatches[0])
		if err != nil {
			differs = false
			return err
		}
		beginsInBackup := uint64(b.Base()) < tip.End
		matchesTip := uint64(b.End()) == tip.End && b.Arrival() == tip.LastMs
		differs = beginsInBackup && !matchesTip
		return nil
	}
	archivedEnd, archivedMs := metadata.ArchivedEnd(shard), metadata.ArchivedMs(shard)
	switch {
	case tip.End == shard.FinalOffset && tip.LastMs == shard.LastArrivalMs, tip.End == archivedEnd && tip.LastMs == archivedMs:
	case tip.End > archivedEnd || archivedMs == 0:
		err = read(ctx)
	case !c.tryArchive(ctx, read):
		differs = tip.End > shard.Archive.Start && tip.LastMs > archivedMs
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
