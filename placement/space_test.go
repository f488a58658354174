package placement

import (
	"fmt"
	"testing"

	"shardstream/stream"
)

func TestRepairWithLittleSpace(t *testing.T) {
	shard := func(number uint32, bytes int64, u Urgency) Shard {
		replicas := []Replica{{Node: "a", Zone: "1"}, {Node: "b", Zone: "2"}}
		return Shard{ID: stream.ShardID{Number: number}, Factor: 3, Replicas: replicas, Bytes: bytes, Urgency: u}
	}
	for name, c := range map[string]struct {
		shards []Shard
		inZone int64 // the use of the broker in a zone that has the shards already
		want   string
	}{
		"copies add up":              {[]Shard{shard(0, 60, Degraded), shard(1, 60, Degraded)}, 1000, "[0c] [{c 1 20}]"},
		"a blocked shard is first":   {[]Shard{shard(0, 60, Degraded), shard(1, 150, Blocked)}, 1000, "[1c] [{c 1 110}]"},
		"a repair takes any zone":    {[]Shard{shard(0, 150, Degraded)}, 0, "[0d] []"},
		"a drain waits for its zone": {[]Shard{shard(0, 150, Planned)}, 0, "[] [{c 1 50}]"},
	} {
		space := &Space{Disks: map[stream.NodeID]Disk{"c": {1000, 800}, "d": {1000, c.inZone}}}
		brokers := []Broker{{Node: "c", Zone: "3"}, {Node: "d", Zone: "1"}}
		var places []string
		for _, p := range repair(c.shards, nil, brokers, nil, Limits{Total: 10, PerBroker: 10, Space: space}) {
			places = append(places, fmt.Sprint(p.Shard.Number, p.Node))
		}
		if got := fmt.Sprint(places, space.Shortages()); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
