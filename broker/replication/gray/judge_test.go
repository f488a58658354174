package gray

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// liveBrokers returns the brokers a, b, c and so on.
func liveBrokers(n int) (brokers []*pb.Broker) {
	for i := range n {
		brokers = append(brokers, &pb.Broker{NodeId: string(rune('a' + i)), State: pb.BrokerState_BROKER_STATE_LIVE})
	}
	return brokers
}

func newJudge(brokers []*pb.Broker) *Judge {
	j := &Judge{cfg: JudgeConfig{Brokers: func() []*pb.Broker { return brokers }, Logger: slog.New(slog.DiscardHandler)}}
	j.load = make(loadTracker)
	j.lead(0, 0, 0)
	j.review()
	return j
}

// expect reports the evidence of a, b, c and so on for some seconds, and then checks the names of the slow brokers.
func (j *Judge) expect(t *testing.T, want string, seconds int, evidence ...*pb.SlowEvidence) {
	t.Helper()
	for range seconds {
		time.Sleep(time.Second) // simulated time
		for i, e := range evidence {
			j.Report(j.cfg.Brokers()[i].NodeId, e)
		}
		j.review()
	}
	var slow []string
	for _, v := range j.Verdicts().Brokers {
		slow = append(slow, v.NodeId)
	}
	slices.Sort(slow)
	if got := strings.Join(slow, ""); got != want {
		t.Fatalf("slow brokers: %q, want %q", got, want)
	}
}

func disk(sync time.Duration, mibPerSecond int64) *pb.SlowEvidence {
	return &pb.SlowEvidence{Disk: &pb.DiskLatency{SyncNs: int64(sync), BytesPerSecond: mibPerSecond << 20}}
}

func accuses(node string) *pb.SlowEvidence {
	return &pb.SlowEvidence{Followers: []*pb.SlowBroker{{NodeId: node}}}
}

var fast, slow = disk(ms, 1), disk(300*ms, 1)

func TestVerdicts(t *testing.T) {
	type reports = []*pb.SlowEvidence
	busy := disk(300*ms, 100)
	starved := &pb.SlowEvidence{Disk: &pb.DiskLatency{SyncNs: int64(300 * ms), LagNs: int64(280 * ms)}}
	badLink := &pb.SlowEvidence{Link: &pb.SlowBroker{NodeId: "a"}, Followers: accuses("b").Followers}
	for name, c := range map[string]struct {
		reports reports
		want    string
	}{
		"one slow disk":                  {reports{fast, slow, fast}, "b"},
		"one slow disk of thirty":        {append(reports{slow}, slices.Repeat(reports{fast}, 29)...), "a"},
		"one slow disk under equal load": {reports{busy, disk(ms, 100), disk(ms, 100)}, "a"},
		"a slow disk beside idle ones":   {reports{slow, disk(ms, 0), disk(ms, 0)}, "a"},
		"two slow disks of five":         {reports{slow, slow, fast, fast, fast}, "ab"},
		"two slow disks of three":        {reports{slow, slow, fast}, ""},
		"three slow disks of five":       {reports{slow, slow, slow, fast, fast}, ""},
		"all disks are slow":             {reports{slow, slow, disk(100*ms, 1)}, ""},
		"a spinning disk":                {reports{disk(20*ms, 1), fast, fast}, ""},
		"a broker has more load":         {reports{busy, fast, fast}, ""},
		"one group of brokers is busy":   {reports{busy, busy, busy, fast, fast, fast, fast}, ""},
		"one group takes small puts":     {reports{slow, slow, slow, disk(ms, 0), disk(ms, 0), disk(ms, 0)}, ""},
		"a broker lacks CPU time":        {reports{starved, fast, fast}, ""},
		"the peers have not synced":      {reports{slow, disk(0, 0), disk(0, 0)}, ""},
		"a peer runs an older release":   {reports{slow, fast, nil}, ""},
		"a leader finds a slow follower": {reports{accuses("c"), fast, nil}, "c"},
		"two leaders accuse each other":  {reports{accuses("b"), accuses("a"), fast, fast, fast}, "b"},
		"the accuser's link is slow":     {reports{badLink, fast, fast, fast, fast}, "a"},
		"most brokers are accused":       {reports{accuses("b"), fast, accuses("a")}, "b"},
		"the accused is unknown":         {reports{accuses("z"), fast, fast}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newJudge(liveBrokers(len(c.reports)))
				j.expect(t, c.want, diskRounds, c.reports...)
				j.expect(t, c.want, 600, c.reports...)
				if j.Decided() != int64(len(c.want)) || j.Verdicts().ProbeDisks != (c.want != "") {
					t.Errorf("%d decisions, and now %v", j.Decided(), j.Verdicts())
				}
				j.expect(t, "", 13) // the reports have stopped
			})
		})
	}
}

func TestSlowLinkReplacesAnotherVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, mild := newJudge(liveBrokers(3)), disk(60*ms, 1)
		badLink := &pb.SlowEvidence{Disk: fast.Disk, Link: &pb.SlowBroker{NodeId: "a", Signal: pb.SlowSignal_SLOW_SIGNAL_LINK}}
		j.expect(t, "b", diskRounds, fast, mild, fast)
		for range 60 {
			j.expect(t, "a", 1, badLink, mild, fast)
		}
		j.expect(t, "b", 11, fast, mild, fast)
	})
}

func TestCoolDownGrowsWithEachRelapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJudge(liveBrokers(3))
		for range 2 {
			for _, seconds := range []int{10, 20, 40, 80, 80} {
				j.expect(t, "", diskRounds-1, slow, fast, fast)
				j.expect(t, "a", 1, slow, fast, fast)
				j.expect(t, "a", seconds-1, fast, fast, fast)
				j.expect(t, "", 1, fast, fast, fast)
			}
			time.Sleep(relapseWindow)
		}
	})
}

func TestVerdictSurvivesTheRaftLeaderButNotARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brokers := liveBrokers(3)
		leader, next := newJudge(brokers), newJudge(brokers)
		leader.expect(t, "a", diskRounds, slow, fast, fast)
		next.Adopt(leader.Verdicts())
		brokers[2].State = pb.BrokerState_BROKER_STATE_FENCED
		for range 60 {
			next.expect(t, "a", 1, slow, fast)
		}
		brokers[0].Incarnation++
		next.expect(t, "", 1)

		var off Judge
		off.Adopt(leader.Verdicts())
		if off.IsSlow("a") {
			t.Error("a judge that does not run has adopted a verdict")
		}
	})
}
