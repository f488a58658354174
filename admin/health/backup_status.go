package health

import (
	"cmp"

	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// Backup describes the cluster's backups to one location.
type Backup struct {
	Location    string `json:"location"`
	SucceededMs int64  `json:"succeededMs,omitempty"` // the end of the last complete backup
	// Failure is the problem of the last failed run. FailedMs is 0 if that run ended before the cluster kept such times.
	Failure  string `json:"failure,omitempty"`
	FailedMs int64  `json:"failedMs,omitempty"`
	Failing  bool   `json:"failing,omitempty"` // no run has succeeded since the failure
}

// Backups returns the locations of a cluster's backups, the last used first. It never returns nil.
func Backups(cluster *pb.ClusterInfo) []Backup {
	all := []Backup{}
	for _, n := range cluster.GetBackups() {
		problem := n.Outcome.GetProblem()
		all = append(all, Backup{
			Location: n.Location, SucceededMs: n.CompletedMs, Failure: cmp.Or(problem, n.Failure), FailedMs: n.FailedMs, Failing: problem != "",
		})
	}
	return all
}

// String returns the location with the times of its last success and failure.
func (b Backup) String() string {
	line := b.Location + ": no complete backup"
	if b.SucceededMs > 0 {
		line = b.Location + ": last success " + text.Time(b.SucceededMs)
	}
	if b.FailedMs > 0 {
		line += ", last failure " + text.Time(b.FailedMs)
	} else if b.Failing {
		line += ", the last run has failed"
	}
	return line
}
