package records

import (
	"crypto/cipher"
	"encoding/binary"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A gatherTrial puts through a gatherer whose rounds take 10 ms. All its times are those of a synctest bubble.
type gatherTrial struct {
	gatherer
	stream       *metadata.Stream
	isShortOfCPU bool

	results  sync.Mutex
	requests uint64
	rounds   []int // their sizes
	ended    []time.Time
	waited   []time.Duration
}

const trialRound = 10 * time.Millisecond

func newGatherTrial(isShortOfCPU bool) *gatherTrial {
	return &gatherTrial{stream: &metadata.Stream{Stream: &pb.Stream{}}, isShortOfCPU: isShortOfCPU}
}

func (g *gatherTrial) newPut() *put {
	g.results.Lock()
	defer g.results.Unlock()
	g.requests++
	p := new(put)
	binary.LittleEndian.PutUint64(p.request[:], g.requests)
	p.pause = time.Minute
	return p
}

func (g *gatherTrial) put(p *put, v *metadata.Stream) {
	joinedAt := time.Now()
	r := g.share(p, v, joinedAt.UnixMilli(), func(puts []*put) bool {
		time.Sleep(trialRound)
		g.results.Lock()
		defer g.results.Unlock()
		g.rounds = append(g.rounds, len(puts))
		g.ended = append(g.ended, time.Now())
		return g.isShortOfCPU
	})
	g.results.Lock()
	defer g.results.Unlock()
	g.waited = append(g.waited, r.startedAt.Sub(joinedAt))
}

// putAtRate starts 200 puts, one in each interval.
func (g *gatherTrial) putAtRate(interval time.Duration) {
	var running sync.WaitGroup
	defer running.Wait()
	for range 200 {
		running.Go(func() { g.put(g.newPut(), g.stream) })
		time.Sleep(interval)
	}
}

func TestPutsWaitOnlyIfTheyAreFrequentAndCPUIsShort(t *testing.T) {
	for interval, isShortOfCPU := range map[time.Duration]bool{time.Millisecond: false, maxTick: true} {
		synctest.Test(t, func(t *testing.T) {
			g := newGatherTrial(isShortOfCPU)
			g.putAtRate(interval)
			if longest := slices.Max(g.waited); longest > 0 {
				t.Errorf("with a put every %s, one has waited for %s", interval, longest)
			}
		})
	}
}

func TestRoundsGrowWhileLeadersAreShortOfCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherTrial(true)
		g.putAtRate(3 * time.Millisecond)
		if len(g.rounds) > 15 || slices.Max(g.waited) > maxTick {
			t.Errorf("the rounds have %v puts, which have waited for up to %s", g.rounds, slices.Max(g.waited))
		}
	})
}

func TestGatewaysStartTheirRoundsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newGatherTrial(true), newGatherTrial(true)
		var running sync.WaitGroup
		running.Go(func() { first.putAtRate(3 * time.Millisecond) })
		time.Sleep(17 * time.Millisecond)
		second.putAtRate(2 * time.Millisecond)
		running.Wait()
		for _, at := range second.ended[len(second.ended)-4:] {
			if !slices.ContainsFunc(first.ended, at.Equal) {
				t.Errorf("a round at %s is not among %v", at, first.ended)
			}
		}
	})
}

// produce makes 100 calls on one connection, with a pause after each response. It returns the mean time of a call and its pause.
func (g *gatherTrial) produce(pause time.Duration) time.Duration {
	began := time.Now()
	for range 100 {
		p := g.newPut()
		p.pause = pause
		g.put(p, g.stream)
		time.Sleep(pause)
	}
	return time.Since(began) / 100
}

func TestProducerWaitsAtMostHalfOfItsPause(t *testing.T) {
	for pause, tolerated := range map[time.Duration]time.Duration{
		100 * time.Microsecond: 0, 9 * time.Millisecond: 0, 20 * time.Millisecond: 10 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGatherTrial(true)
			var others sync.WaitGroup
			defer others.Wait()
			others.Go(func() { g.produce(25 * time.Millisecond) })
			others.Go(func() { g.putAtRate(17 * time.Millisecond) })
			if waited := g.produce(pause) - trialRound - pause; waited > tolerated {
				t.Errorf("with pauses of %s, a call has waited for %s", pause, waited)
			}
		})
	}
}

func TestLoneProducerNeverWaits(t *testing.T) {
	for name, produce := range map[string]func(*gatherTrial){
		"pauses": func(g *gatherTrial) { g.produce(30 * time.Millisecond) },
		"rotates over its connections": func(g *gatherTrial) {
			for range 100 {
				g.put(g.newPut(), g.stream) // each connection was idle for long
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGatherTrial(true)
			produce(g)
			if longest := slices.Max(g.waited); longest > 0 {
				t.Errorf("a producer that %s has waited for %s", name, longest)
			}
		})
	}
}

func TestEagerProducersQueueOnlyIfTheyAreMany(t *testing.T) {
	for producers, tolerated := range map[int]time.Duration{1: 0, fewEager: 0, 16: trialRound} {
		synctest.Test(t, func(t *testing.T) {
			const pause = 100 * time.Microsecond
			g := newGatherTrial(true)
			var running sync.WaitGroup
			for i := range producers {
				running.Go(func() {
					time.Sleep(time.Duration(i) * time.Millisecond / 2)
					if waited := g.produce(pause) - trialRound - pause; waited > tolerated {
						t.Errorf("among %d producers, a call has waited for %s", producers, waited)
					}
				})
			}
			running.Wait()
			if producers > fewEager && len(g.rounds) > producers*100/2 {
				t.Errorf("%d producers needed %d rounds", producers, len(g.rounds))
			}
		})
	}
}

func TestPromptProducersKeepSharingTheirRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherTrial(true)
		var running sync.WaitGroup
		running.Go(func() { g.produce(time.Millisecond) })
		perCall := g.produce(3 * time.Millisecond)
		running.Wait()
		// The order of simultaneous timers decides how many of the first puts go alone.
		if len(g.rounds) > 130 || perCall > trialRound+4*time.Millisecond {
			t.Errorf("200 puts needed %d rounds, and a call of the slower producer %s", len(g.rounds), perCall)
		}
	})
}

func TestOnlyMatchingPutsShareARound_I22(t *testing.T) {
	for name, change := range map[string]func(first, second *put, v *metadata.Stream) *metadata.Stream{
		"": func(_, _ *put, v *metadata.Stream) *metadata.Stream { return v },
		"a replay": func(first, second *put, v *metadata.Stream) *metadata.Stream {
			second.request = first.request
			return v
		},
		"another data key": func(_, second *put, v *metadata.Stream) *metadata.Stream { second.keyID = 1; return v },
		"other routes":     func(_, _ *put, v *metadata.Stream) *metadata.Stream { return &metadata.Stream{Stream: v.Stream} },
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGatherTrial(true)
			g.busyRound, g.eagerInFlight = trialRound, fewEager+1
			first, second := g.newPut(), g.newPut()
			v := change(first, second, g.stream)
			var running sync.WaitGroup
			running.Go(func() { g.put(first, g.stream) })
			synctest.Wait()
			g.put(second, v)
			running.Wait()
			if isShared := len(g.rounds) == 1; isShared != (name == "") {
				t.Errorf("%q: rounds of %v puts", name, g.rounds)
			}
		})
	}
}

func TestWhichPutsMayShareARound(t *testing.T) {
	for name, change := range map[string]func(*put, *pb.Broker){
		"":                    func(*put, *pb.Broker) {},
		"few shards":          func(p *put, _ *pb.Broker) { p.groups = p.groups[:scatteredBatches-1] },
		"large batches":       func(p *put, _ *pb.Broker) { p.bytes = 1 << 20 },
		"a retry of the SDK":  func(p *put, _ *pb.Broker) { p.attempt = 2 },
		"a second round":      func(p *put, _ *pb.Broker) { p.rounds = 2 },
		"a compressed secret": func(p *put, _ *pb.Broker) { p.key = struct{ cipher.AEAD }{} },
		"shard limits":        func(_ *put, b *pb.Broker) { b.ShardLimits = true },
	} {
		p := &put{groups: make([]putGroup, 8), bytes: 8000, attempt: 1, rounds: 1, codec: stream.S2}
		broker := &pb.Broker{}
		change(p, broker)
		if got := p.mayShareRound(&metadata.View{Brokers: []*pb.Broker{broker}}); got != (name == "") {
			t.Errorf("%q: %v", name, got)
		}
	}
}
