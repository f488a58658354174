package health

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestLeadersAreExplained(t *testing.T) {
	for status, want := range map[*pb.LeadersStatus]string{
		nil:                               "",
		{}:                                "",
		{Gathered: 1}:                     "in 1 group of brokers, shard leaders are on one broker (normal at low load)",
		{HeldBy: "setting", Busy: 2}:      "spread, because the raft leader runs with --leaders spread",
		{HeldBy: "rebalance", Large: 1}:   "spread for the rebalance; afterwards they follow the load",
		{Calming: 1, GathersInMs: 89_500}: "in 1 group of brokers, shard leaders stay spread for at least 1m30s more, until the load has been low for long enough",
		{Busy: 2, Large: 1}: "in 2 groups of brokers, shard leaders are spread, because the load is not low; " +
			"in 1 group of brokers, shard leaders are spread, because there are more than 1000 shards",
	} {
		v := &View{Nodes: map[string]*Node{"a": {Status: &pb.NodeStatusResponse{LeadersStatus: status}}}}
		if l := leadersOf(v, "a"); (l == nil) != (want == "") || l != nil && l.Summary != want {
			t.Errorf("%v: got %+v, want %q", status, l, want)
		}
		if l := leadersOf(v, ""); l != nil {
			t.Errorf("without a raft leader: got %+v", l)
		}
	}
}
