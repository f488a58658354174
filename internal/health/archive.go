package health

import (
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// maxArchiveDelay is how long an upload may be overdue without a finding.
const maxArchiveDelay = 15 * time.Minute

func (x *examiner) archive(name string, s *pb.ArchiveStatus) {
	if s.GetProblem() != "" {
		x.find(Warning, "repair the bucket or the broker's flags; meanwhile, disks can fill up and readers of archived records can wait",
			"the archive fails at %s: %s", name, s.Problem)
	} else if behind := time.Duration(s.GetBehindMs()) * time.Millisecond; behind > maxArchiveDelay {
		x.find(Note, "if this does not shrink, look at the speed of the bucket and the network", "%s is %v behind with its uploads to the archive", name, behind.Round(time.Minute))
	}
}

// archives reports the problems of the brokers with the archive.
func (x *examiner) archives() {
	for _, b := range x.v.Meta.Brokers {
		x.archive("broker "+b.NodeId, x.v.Nodes[b.NodeId].Status.GetArchive())
	}
}
