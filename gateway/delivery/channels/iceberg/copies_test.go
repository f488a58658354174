package iceberg

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"shardstream/gateway/delivery/channels/delivery"
	pb "shardstream/proto/shardstream/v1"
)

// branch is what a cluster, or a copy of it, knows about its channel.
type branch struct {
	cluster string
	rounds  uint64
	marker  *pb.ChannelMark
	warning string
}

// next returns the next round, with the records of counters(n). All branches plan the same range.
func (h *branch) next(n int) delivery.Round {
	var records []string
	for i := range perRound {
		records = append(records, fmt.Sprintf(`{"n":%d,"at":"2026-01-01T00:00:00Z"}`, (n-1)*perRound+i))
	}
	r := roundOf(h.rounds+1, h.rounds*perRound, records...)
	r.Cluster, r.Plan.Id, r.LastMarker = h.cluster, uint64(n), h.marker
	r.Warn = func(_ context.Context, text string, _ bool) error {
		h.warning = text
		return nil
	}
	return r
}

func (h *branch) deliver(l *smallLake, n int, warning string) {
	l.t.Helper()
	h.warning = ""
	result, err := l.Deliver(l.t.Context(), h.next(n))
	if err != nil || !strings.Contains(h.warning, warning) || warning == "" && h.warning != "" {
		l.t.Errorf("D11: delivery %d: got %v and the warning %q, want %q", n, err, h.warning, warning)
	}
	h.rounds, h.marker = h.rounds+1, result.Marker
}

func TestCommitBesideCopyOfTheCluster(t *testing.T) {
	const forked = "older copy of its disks"
	l, production := newLake(t), branch{cluster: "cluster-1"}
	production.deliver(l, 1, "")
	twin := production
	production.deliver(l, 2, "")
	twin.deliver(l, 3, forked) // the same number and the same range
	twin.deliver(l, 4, "")
	repeat := production
	production.deliver(l, 5, forked)
	twin.deliver(l, 6, forked)
	repeat.deliver(l, 5, "")
	l.wantRounds(1, 2, 3, 4, 5, 6)
}

func TestCommitBesideRestoredCluster(t *testing.T) {
	l, production := newLake(t), branch{cluster: "production"}
	production.deliver(l, 1, "")
	drill := branch{cluster: "drill", rounds: 1 << 32, marker: production.marker}
	production.deliver(l, 2, "")
	drill.deliver(l, 3, "")
	production.deliver(l, 4, "cluster drill delivers")
	drill.deliver(l, 5, "cluster production delivers")
	l.wantRounds(1, 2, 3, 4, 5)
}

func TestCommitToOlderCopyOfTheTable(t *testing.T) {
	l, h := newLake(t), branch{cluster: "cluster-1"}
	h.deliver(l, 1, "")
	old := *l.table
	old.Properties, old.Refs, old.Snapshots = maps.Clone(old.Properties), maps.Clone(old.Refs), slices.Clone(old.Snapshots)
	h.deliver(l, 2, "")
	l.edit(func() { l.table = &old })
	_, err := l.Deliver(t.Context(), h.next(3))
	wantRetryable(t, err, "remove the table properties that begin with shardstream.commit.channel-1.")
	l.edit(func() { delete(old.Properties, l.markerProperty(h.cluster)) })
	h.deliver(l, 3, "has no mark")
	h.deliver(l, 4, "")
	l.wantRounds(1, 3, 4)
}

// Gateways of two releases can repeat each other's rounds.
func TestCommitOfOlderRelease(t *testing.T) {
	l, h := newLake(t), branch{cluster: "cluster-1"}
	repeat, key := h, l.markerProperty(h.cluster)
	h.deliver(l, 1, "")
	l.edit(func() {
		var v [shortMarker]uint64
		_, err := fmt.Sscanf(l.table.Properties[key], "%d/%d/%x/%d/%d/%d/%d/%d", &v[0], &v[1], &v[2], &v[3], &v[4], &v[5], &v[6], &v[7])
		if err != nil || v[0] != 1 || v[2] != delivery.HashRanges(repeat.next(1).Plan) {
			t.Errorf("the older release reads %v, %v", v, err)
		}
		short := strings.Join(strings.Split(l.table.Properties[key], "/")[:shortMarker], "/")
		l.table.Properties[key], l.table.Snapshots[0].Summary[key] = short, short
	})
	repeat.deliver(l, 1, "")
	repeat.deliver(l, 2, "")
	l.wantRounds(1, 2)
}
