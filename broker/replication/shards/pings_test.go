package shards

import (
	"fmt"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/stream"
)

// pingWorld describes ten seconds of a node with some partners.
type pingWorld struct {
	partners  int
	isLeader  bool
	leaseAge  time.Duration // at each heartbeat
	roundTrip time.Duration // of a ping
}

// run returns the pings per second, and whether the first partner has confirmed the lease at each heartbeat after the first second.
func (w pingWorld) run(t *testing.T) (perSecond float64, isConfirmed bool) {
	const length = 10 * time.Second
	var now time.Duration
	p := newPeers(t.Context(), "self", "c", 1, &Host{answered: func() time.Duration { return w.leaseAge }}, nil, func() time.Duration { return now }, 1, nil)
	shared := sharing{shards: 1}
	if w.isLeader {
		shared.led = 1
	}
	pingers, inFlight := make([]pinger, w.partners), make([][]time.Duration, w.partners)
	for i := range pingers {
		node := stream.NodeID(fmt.Sprint(i))
		p.share(map[stream.NodeID]sharing{node: shared})
		pingers[i] = pinger{peers: p, peer: p.peer(node)}
	}
	pings, isConfirmed := 0, true
	for now = link.HeartbeatEvery; now <= length; now += link.HeartbeatEvery {
		for i := range pingers {
			for ; len(inFlight[i]) > 0 && inFlight[i][0]+w.roundTrip <= now; inFlight[i] = inFlight[i][1:] {
				pingers[i].peer.confirmed.Store(int64(inFlight[i][0]))
			}
			if ping := pingers[i].beat(); ping > 0 {
				pings++
				inFlight[i] = append(inFlight[i], time.Duration(ping))
			}
		}
		if now > time.Second && !p.confirmed("0", link.ReadLease) {
			isConfirmed = false
		}
	}
	return float64(pings) / length.Seconds(), isConfirmed
}

func TestPingsAreSentOnlyWhereTheyKeepReadsAvailable(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		world       pingWorld
		mostPings   float64
		isConfirmed bool
	}{
		"idle":                          {pingWorld{2, true, 100 * ms, ms}, 1, false},
		"all responses are 100 ms late": {pingWorld{2, true, 200 * ms, 100 * ms}, 1, false},
		"the lease is about to end":     {pingWorld{2, true, 300 * ms, ms}, 20, true},
		"no raft leader":                {pingWorld{2, true, time.Hour, ms}, 20, true},
		"distant followers":             {pingWorld{2, true, time.Hour, 250 * ms}, 20, true},
		"many followers":                {pingWorld{30, true, time.Hour, ms}, 102, true},
		"frozen followers":              {pingWorld{2, true, time.Hour, time.Hour}, 2, false},
		"the node leads no shard":       {pingWorld{2, false, time.Hour, ms}, 1, false},
	} {
		pings, isConfirmed := c.world.run(t)
		if pings == 0 || pings > c.mostPings || isConfirmed != c.isConfirmed {
			t.Errorf("%s: %.1f pings per second, and they confirm the lease: %t", name, pings, isConfirmed)
		}
	}
}
