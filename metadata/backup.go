package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// FeatureCopies is the feature level at which the metadata keeps track of the cluster's backups and of
// the copies of its archive.
const FeatureCopies = 11

// maxBackupNotes limits the locations that the metadata remembers.
const maxBackupNotes = 16

// noteBackup stores the outcome of a backup. The location that was tried last comes first.
func (d *draft) noteBackup(c *pb.NoteBackup) *pb.CommandResult {
	note := &pb.BackupNote{Location: c.GetLocation(), TriedMs: d.now, Problem: c.GetProblem(), CompletedMs: d.now}
	others := slices.Clone(d.cluster.GetBackups())
	i := slices.IndexFunc(others, func(n *pb.BackupNote) bool { return n.GetLocation() == note.Location })
	if note.Problem != "" {
		note.CompletedMs = 0
		if i >= 0 {
			note.CompletedMs = others[i].GetCompletedMs()
		}
	}
	if i >= 0 {
		others = slices.Delete(others, i, i+1)
	}
	d.editCluster().Backups = append([]*pb.BackupNote{note}, others[:min(len(others), maxBackupNotes-1)]...)
	return &pb.CommandResult{}
}
