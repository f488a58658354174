package support

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func TestLogOfAnOlderProcess(t *testing.T) {
	const log = `level=WARN msg="an event source mapping has failed" shard=0 error="failed: \"x\" planted" kept=1
{"level":"ERROR","msg":"a channel is FAILED","reason":"AccessDenied: planted","kept":1}
level=WARN msg="the archive fails; the node tries again" error=planted
level=WARN msg="a sync has failed" error="kept"
`
	got, err := Process{Collect: func(context.Context, Part, time.Duration) ([]byte, error) {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = io.WriteString(w, log)
		err := w.Close()
		return packed.Bytes(), err
	}}.fetch(t.Context(), Log, 0)
	if err != nil || strings.Contains(string(got), "planted") || strings.Count(string(got), "kept") != 3 {
		t.Errorf("got %s, %v", got, err)
	}
}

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
