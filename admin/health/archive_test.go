package health_test

import (
	"slices"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestArchiveLocations(t *testing.T) {
	for name, c := range map[string]struct {
		locations [3]string
		shared    bool
		shown     string
		finding   string
	}{
		"moved":         {[3]string{"new", "new", "new"}, true, "new", ""},
		"half moved":    {[3]string{"elder", "new", "new"}, false, "new", "warning: the brokers have different locations of the archive: node-2, node-3 at new; node-1 at elder"},
		"two mounts":    {[3]string{"/a", "/b", "/b"}, true, "/b", "note: the brokers reach the same archive by different names: node-2, node-3 at /b; node-1 at /a"},
		"being updated": {[3]string{"", "", "new"}, false, "new", ""},
		"older release": {shown: "first"},
	} {
		v := healthtest.ThreeNodes(1)
		v.Meta.Cluster.Archive = &pb.Archive{Location: "first", Nodes: []string{"node-1"}}
		for i, b := range v.Meta.Brokers {
			v.Nodes[b.NodeId].Status.Archive = &pb.ArchiveStatus{Location: c.locations[i], Shared: c.shared}
		}
		status := health.StatusOf(v, health.Examine(v))
		var findings []string
		for _, f := range status.Findings {
			findings = append(findings, string(f.Severity)+": "+f.What)
		}
		if status.Archive != c.shown || status.Nodes[0].Archive != c.locations[0] || strings.Join(findings, "\n") != c.finding {
			t.Errorf("%s: the status is %+v", name, status)
		}
	}
}

func TestArchiveOfOtherClusters(t *testing.T) {
	v := healthtest.ThreeNodes(2)
	v.Meta.Stream(1).Shards[1].Archive = &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{ClusterId: "earlier"}, {ClusterId: v.Meta.Cluster.Id}}}
	for _, n := range v.Nodes {
		n.Status.Archive = &pb.ArchiveStatus{OtherClusters: []string{"drill"}}
	}
	status := health.StatusOf(v, health.Examine(v))
	if !slices.Equal(status.EarlierChunks, []string{"chunks/earlier/"}) || len(status.Findings) != 1 || !strings.Contains(status.Findings[0].Do, "chunks/drill/") {
		t.Errorf("the status is %+v", status)
	}
}
