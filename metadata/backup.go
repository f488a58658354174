package metadata

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// FeatureCopies is the feature level at which the metadata keeps track of the cluster's backups and of
// the copies of its archive.
const FeatureCopies = 11

const (
	// maxBackupLocations limits the locations that the metadata remembers. It forgets the one that was
	// unused for the longest time.
	maxBackupLocations = 16
	// MaxBackupNote limits the size of a NoteBackup, in bytes.
	MaxBackupNote = 2048
)

// BackupNotes returns a note for each location to which the cluster is backed up, the last used first.
func BackupNotes(c *pb.ClusterInfo) []*pb.BackupNote {
	return slices.DeleteFunc(slices.Clone(c.GetBackups()), func(n *pb.BackupNote) bool { return n.GetLocation() == "" })
}

// BackupNote returns the note of a location, or nil.
func BackupNote(c *pb.ClusterInfo, location string) *pb.BackupNote {
	if i := slices.IndexFunc(c.GetBackups(), func(n *pb.BackupNote) bool { return n.GetLocation() == location }); i >= 0 {
		return c.Backups[i]
	}
	return nil
}

// LatestBackup returns the greatest name of a backup that the cluster has announced.
func LatestBackup(c *pb.ClusterInfo) string { return BackupNote(c, "").GetLatestName() }

// RestoredFrom returns the backup from which the cluster was restored, or nil if that is unknown.
func RestoredFrom(c *pb.ClusterInfo) *pb.RestoredFrom { return BackupNote(c, "").GetRestoredFrom() }

// BackupAge returns the time since a location's last complete backup, or else since the first attempt.
func BackupAge(n *pb.BackupNote, nowMs int64) time.Duration {
	return time.Duration(max(0, nowMs-cmp.Or(n.GetCompletedMs(), n.GetFirstMs()))) * time.Millisecond
}

// AsRestored returns the state for a restore to start from. It names the backup, and lacks the previous
// cluster's notes.
func (s *State) AsRestored(from *pb.RestoredFrom) *State {
	d := newDraft(s, s.index, &pb.Command{})
	d.editCluster().Backups = []*pb.BackupNote{{RestoredFrom: from}}
	return d.finish()
}

func (d *draft) noteBackup(c *pb.NoteBackup) *pb.CommandResult {
	old := BackupNote(d.cluster, c.GetLocation())
	switch {
	case c.GetLocation() == "" || c.GetStep() == nil || proto.Size(c) > MaxBackupNote:
		return refuse(stream.Invalid, "a backup's note needs a location and a step, and can have %d bytes", MaxBackupNote)
	case c.GetForget() && old == nil:
		return refuse(stream.NotFound, "the cluster knows of no backup to %s", c.GetLocation())
	}
	own := &pb.BackupNote{LatestName: max(LatestBackup(d.cluster), c.GetStart().GetName()), RestoredFrom: RestoredFrom(d.cluster)}
	notes := slices.DeleteFunc(BackupNotes(d.cluster), func(n *pb.BackupNote) bool { return n == old })
	if !c.GetForget() {
		note := &pb.BackupNote{
			Location: c.GetLocation(), Series: cmp.Or(c.GetStart().GetSeries(), old.GetSeries()), Outcome: cmp.Or(c.GetOutcome(), old.GetOutcome()),
			FirstMs: cmp.Or(old.GetFirstMs(), d.now), CompletedMs: old.GetCompletedMs(),
		}
		if o := c.GetOutcome(); o != nil && o.GetProblem() == "" {
			note.CompletedMs = d.now
		}
		notes = append([]*pb.BackupNote{note}, notes[:min(len(notes), maxBackupLocations-1)]...)
	}
	d.editCluster().Backups = append(notes, own)
	return &pb.CommandResult{}
}
