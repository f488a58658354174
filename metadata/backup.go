package metadata

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The metadata keeps a note for each location to which backups go, so that the status and the metrics can
// report a backup that has failed or is overdue. The backups themselves are not in the metadata.

const (
	// maxBackupLocations limits the locations that the metadata remembers. It forgets the one that was
	// unused for the longest time.
	maxBackupLocations = 16
	// MaxBackupNote limits the size of a NoteBackup, in bytes.
	MaxBackupNote = 2048
)

// BackupNote returns the note of a location, or nil.
func BackupNote(c *pb.ClusterInfo, location string) *pb.BackupNote {
	if i := slices.IndexFunc(c.GetBackups(), func(n *pb.BackupNote) bool { return n.GetLocation() == location }); i >= 0 {
		return c.Backups[i]
	}
	return nil
}

// BackupAge returns the time since a location's last complete backup, or else since the first attempt.
func BackupAge(n *pb.BackupNote, nowMs int64) time.Duration {
	return time.Duration(max(0, nowMs-cmp.Or(n.GetCompletedMs(), n.GetFirstMs()))) * time.Millisecond
}

// noteBackup records the start or the outcome of a backup, or forgets its location.
//
// The notes are ordered by their last use, the newest first. A start leaves the previous outcome in the note, and a failure
// leaves the time of the last complete backup. ByOlderRelease means that the backup command had a lower feature level than the
// cluster.
func (d *draft) noteBackup(c *pb.NoteBackup) *pb.CommandResult {
	old := BackupNote(d.cluster, c.GetLocation())
	switch {
	case c.GetLocation() == "" || c.GetStep() == nil || proto.Size(c) > MaxBackupNote:
		return refuse(stream.Invalid, "a backup's note needs a location and a step, and can have %d bytes", MaxBackupNote)
	case c.GetForget() && old == nil:
		return refuse(stream.NotFound, "the cluster knows of no backup to %s", c.GetLocation())
	}
	notes := slices.DeleteFunc(slices.Clone(d.cluster.GetBackups()), func(n *pb.BackupNote) bool { return n == old })
	if !c.GetForget() {
		note := &pb.BackupNote{
			Location:       c.GetLocation(),
			Series:         cmp.Or(c.GetStart().GetSeries(), old.GetSeries()),
			Outcome:        cmp.Or(c.GetOutcome(), old.GetOutcome()),
			FirstMs:        cmp.Or(old.GetFirstMs(), d.now),
			CompletedMs:    old.GetCompletedMs(),
			ByOlderRelease: old.GetByOlderRelease(),
			FailedMs:       old.GetFailedMs(),
			Failure:        old.GetFailure(),
		}
		if level := LevelOf(d.brokers); c.GetOutcome() != nil && level >= FeatureBackupLevels {
			note.ByOlderRelease = c.GetOutcome().GetFeatureLevel() < level
		}
		if o := c.GetOutcome(); o != nil && o.GetProblem() == "" {
			note.CompletedMs = d.now
		} else if o != nil && d.AllHave(FeatureBackupFailures) {
			note.FailedMs, note.Failure = d.now, o.GetProblem()
		}
		notes = append([]*pb.BackupNote{note}, notes[:min(len(notes), maxBackupLocations-1)]...)
	}
	cluster := d.editCluster()
	cluster.Backups = notes
	cluster.LatestBackup = max(cluster.LatestBackup, c.GetStart().GetName())
	return &pb.CommandResult{}
}
