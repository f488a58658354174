package gray

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/replication/replica"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const ms = time.Millisecond

// scene describes the leader a, which sends 1 MB/s, and its followers b and c.
type scene struct {
	ackB, ackC     time.Duration
	syncB          time.Duration
	distance       time.Duration // to both
	ownEcho        time.Duration // an echo between b and c takes 1 ms
	saturated      bool          // no path carries more than a sends
	every          time.Duration // the time between two puts
	lane           replica.Lane
	takeTurns      bool // b and c swap their times with each put
	admitsSlowLink bool // a suspect's own probes confirm the suspicion
	slow           stream.NodeID
}

type fakeNetwork struct{ atomic.Pointer[scene] }

func (n *fakeNetwork) Measure(_ context.Context, from, _ stream.NodeID, _ int64) (*pb.PathTimes, error) {
	times := &pb.PathTimes{MeanNs: int64(ms), BytesPerSecond: 1e8}
	if from == "a" && n.Load().ownEcho > time.Second {
		time.Sleep(time.Second)
		return nil, context.DeadlineExceeded
	}
	if from == "a" {
		times.MeanNs = int64(n.Load().ownEcho)
	}
	if n.Load().saturated {
		times.BytesPerSecond = 1e6
	}
	return times, nil
}

func (n *fakeNetwork) Suspect(context.Context, stream.NodeID, [2]stream.NodeID) bool {
	return n.Load().admitsSlowLink
}

func (n *fakeNetwork) play(d *Detector, s scene, length time.Duration) {
	n.Store(&s)
	b, c := s.ackB, s.ackC
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(cmp.Or(s.every, 50*ms)) {
		now := time.Duration(time.Now().UnixNano())
		d.Follower("b").SetSyncTime(s.syncB)
		d.Follower("b").Pinged(s.distance)
		d.Follower("c").Pinged(s.distance)
		d.Follower("b").Waited(replica.Wait{Now: now, Took: b, Peer: "c", PeerTook: c, Lane: s.lane})
		d.Follower("c").Waited(replica.Wait{Now: now, Took: c, Peer: "b", PeerTook: b, Lane: s.lane})
		if s.takeTurns {
			b, c = c, b
		}
	}
}

func TestOnlyAnOutlierIsSlow(t *testing.T) {
	for name, s := range map[string]scene{
		"a slow follower":                 {ackB: 160 * ms, ackC: 2 * ms, slow: "b"},
		"a slow leader":                   {ackB: 160 * ms, ackC: 160 * ms, ownEcho: 90 * ms, slow: "a"},
		"a leader whose probes time out":  {ackB: 160 * ms, ackC: 160 * ms, ownEcho: time.Minute, slow: "a"},
		"a follower loses packets":        {ackB: 200 * ms, ackC: 2 * ms, every: time.Second, admitsSlowLink: true, slow: "b"},
		"a leader loses packets":          {ackB: 200 * ms, ackC: 2 * ms, every: time.Second, takeTurns: true, ownEcho: 20 * ms, slow: "a"},
		"a slower, but healthy disk":      {ackB: 100 * ms, ackC: 2 * ms, syncB: 49 * ms},
		"a follower's disk is slow":       {ackB: 160 * ms, ackC: 2 * ms, syncB: 160 * ms, slow: "b"},
		"a slow link to a fast disk":      {ackB: 45 * ms, ackC: 2 * ms, syncB: ms, slow: "b"},
		"a lossy link to a slower disk":   {ackB: 250 * ms, ackC: 2 * ms, syncB: 49 * ms, every: time.Second, admitsSlowLink: true, slow: "b"},
		"a follower further away":         {ackB: 160 * ms, ackC: 2 * ms, distance: 70 * ms},
		"a leader further away":           {ackB: 160 * ms, ackC: 160 * ms, ownEcho: 90 * ms, distance: 25 * ms},
		"all links are saturated":         {ackB: 160 * ms, ackC: 160 * ms, ownEcho: 90 * ms, saturated: true},
		"one follower has the backlog":    {ackB: 160 * ms, ackC: 20 * ms, saturated: true},
		"all disks are slow":              {ackB: 160 * ms, ackC: 160 * ms, ownEcho: ms},
		"busy CPUs delay each in turn":    {ackB: 160 * ms, ackC: 2 * ms, takeTurns: true},
		"a slow follower has little work": {ackB: 160 * ms, ackC: 2 * ms, every: time.Second},
		"a follower rebuilds":             {ackB: 160 * ms, ackC: 2 * ms, lane: replica.CatchUp},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, judge, network := New(), new(Judge), new(fakeNetwork)
				go d.Run(t.Context(), Config{
					Node: "a", Network: network, Sent: func() float64 { return 1e6 }, Lag: func() time.Duration { return 0 },
					Disk:     Disk{SyncTime: func(time.Duration) time.Duration { return ms }, Written: func() int64 { return 0 }, IsSaturated: func() bool { return false }, Probe: func() {}},
					Verdicts: judge.Verdicts,
				})
				// The judge gets no verdicts and no other evidence, as under a Raft leader of an older release.
				go judge.Run(t.Context(), JudgeConfig{
					Node: "a", Evidence: d.Evidence, Brokers: func() []*pb.Broker { return liveBrokers(3) }, Logger: slog.New(slog.DiscardHandler),
					Leads: func() map[string]int { return nil },
				})
				network.play(d, s, time.Second)
				if len(d.Findings()) > 0 {
					t.Errorf("after 1 s: %v", d.Findings())
				}
				for _, length := range []time.Duration{5 * time.Second, 15 * time.Minute} {
					network.play(d, s, length)
					if want := int64(len(s.slow)); judge.Decided() != want || want > 0 && !judge.IsSlow(s.slow) {
						t.Fatalf("%d verdicts, and now %v", judge.Decided(), d.Findings())
					}
				}
				network.play(d, scene{ackB: ms, ackC: ms, ownEcho: ms}, 15*time.Second)
				if len(d.Findings()) > 0 {
					t.Errorf("after the recovery: %v", d.Findings())
				}
			})
		})
	}
}
