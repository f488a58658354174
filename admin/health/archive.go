package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// This file reports problems with the archive (tiered storage), which keeps older records in a bucket, in objects called
// chunks.

const (
	// maxArchiveDelay is how long an upload may be overdue without a finding.
	maxArchiveDelay = 15 * time.Minute
	// maxReaderWait is how long readers may wait for a download without a finding. One stalled connection stays below it.
	maxReaderWait = 15 * time.Second
	// maxRepeatedDownloads is how many chunks a broker may download again in a minute without a finding.
	maxRepeatedDownloads = 5
)

// archiveReaders reports replays that are slow or expensive.
func (x *examiner) archiveReaders(name string, s *pb.ArchiveStatus) {
	if n := s.GetRepeatedDownloads(); n > maxRepeatedDownloads {
		x.find(Warning, "raise --archive-disk-cache, free disk space or raise --archive-cache, by 8 MiB for each shard that is being read; or replay fewer shards at once",
			"%s has repeated %d downloads from the archive in the last minute, because its caches are too small", name, n)
	}
	if waited := time.Duration(s.GetReaderWaitMs()) * time.Millisecond; waited > maxReaderWait && s.ReadProblem == "" {
		x.find(Warning, "check the store and the link to it (shardstream_object_store_requests_total shows stalls and throttling), or replay fewer shards at once",
			"readers of %s have waited %v for a download from the archive at %s", s.ReaderWaitShard, waited.Round(time.Second), name)
	}
}

// archive reports one broker's failed reads of the archive, and its other failures or delays. A Problem that equals the
// ReadProblem gets no second finding.
func (x *examiner) archive(name string, s *pb.ArchiveStatus) {
	if s.GetReadProblem() != "" {
		x.find(Critical, "repair the bucket, or restore the object; only if it is permanently lost: shardstream archive give-up",
			"readers wait for the archive at %s: %s", name, s.ReadProblem)
	}
	if s.GetProblem() != s.GetReadProblem() {
		x.find(Warning, "repair the bucket or the broker's flags; meanwhile, disks can fill up and readers of archived records can wait",
			"the archive fails at %s: %s", name, s.Problem)
	} else if s.GetWaiting() != "" {
		x.find(Note, "if this lasts, check the free disk space", "%s postpones its uploads to the archive: %s", name, s.Waiting)
	} else if behind := time.Duration(s.GetBehindMs()) * time.Millisecond; behind > maxArchiveDelay {
		x.find(Note, "if this does not shrink, check the speed of the bucket and the network", "%s is %v behind with its uploads to the archive", name, behind.Round(time.Minute))
	}
}

// archives reports the problems of the brokers with the archive.
func (x *examiner) archives() {
	var others []string
	shared := true
	for _, b := range x.v.Meta.Brokers {
		s := x.v.Nodes[b.NodeId].Status.GetArchive()
		x.archive("broker "+b.NodeId, s)
		x.archiveReaders("broker "+b.NodeId, s)
		others, shared = append(others, s.GetOtherClusters()...), shared && (s.GetLocation() == "" || s.Shared)
	}
	if locations, nodes := x.v.archiveLocations(); len(locations) > 1 {
		for i, l := range locations {
			locations[i] = fmt.Sprintf("%s at %s", strings.Join(nodes[l], ", "), l)
		}
		if list := strings.Join(locations, "; "); shared {
			x.find(Note, "", "the brokers reach the same archive by different names: %s", list)
		} else {
			x.find(Warning, "give all brokers the same --archive, copy the other locations' objects there, and run `shardstream archive check` before you delete a location",
				"the brokers have different locations of the archive: %s", list)
		}
	}
	slices.Sort(others)
	for _, id := range slices.Compact(others) {
		x.find(Note, "do not delete chunks/"+id+"/ while that cluster runs", "cluster %s has lately written to the archive's location too", id)
	}
}

// archiveLocations returns the locations that the brokers report, the most common first, and each location's brokers.
func (v *View) archiveLocations() (locations []string, nodes map[string][]string) {
	nodes = make(map[string][]string)
	for _, b := range v.Meta.Brokers {
		if l := v.Nodes[b.NodeId].Status.GetArchive().GetLocation(); l != "" {
			nodes[l] = append(nodes[l], b.NodeId)
		}
	}
	locations = slices.Sorted(maps.Keys(nodes))
	slices.SortStableFunc(locations, func(a, b string) int { return len(nodes[b]) - len(nodes[a]) })
	return locations, nodes
}

// archiveLocation returns the location that most brokers report. If no broker reports one, it returns the location in the
// metadata, or "".
func (v *View) archiveLocation() string {
	if locations, _ := v.archiveLocations(); len(locations) > 0 {
		return locations[0]
	}
	if a := v.Meta.Cluster.GetArchive(); len(a.GetNodes()) > 0 {
		return a.Location
	}
	return ""
}

// earlierChunks returns the sorted directories of the archive that an earlier cluster has written, and that some shard still
// needs. A successor has a new cluster ID, but keeps reading the chunks under the previous ID.
func (v *View) earlierChunks() []string {
	dirs := make(map[string]bool)
	for s := range v.Meta.All {
		for _, shard := range s.Shards {
			for _, span := range shard.GetArchive().GetSpans() {
				if span.ClusterId != v.Meta.Cluster.GetId() {
					dirs["chunks/"+span.ClusterId+"/"] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(dirs))
}
