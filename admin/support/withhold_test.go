package support

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestWithholdStoredTexts(t *testing.T) {
	m := &pb.MetadataEvent{Cluster: &pb.ClusterInfo{}, Streams: []*pb.Stream{{Channels: []*pb.Channel{
		{Status: pb.ChannelStatus_CHANNEL_STATUS_FAILED, Reason: "planted"},
		{Status: pb.ChannelStatus_CHANNEL_STATUS_ACTIVE, Reason: "a kept warning", Error: &pb.ChannelError{Text: "planted"}},
	}}}}
	for _, cause := range []string{"Denied: x\nplanted", "Denied: [withheld] (a kept cure)", "dial tcp: kept"} {
		m.Cluster.Backups = append(m.Cluster.Backups, &pb.BackupNote{Outcome: &pb.BackupOutcome{Problem: "can't write s3://b/k: " + cause}})
	}
	if Withhold(m); strings.Contains(m.String(), "planted") || strings.Count(m.String(), "kept") != 3 {
		t.Errorf("got %v", m)
	}
}
