//go:build linux

package rehearsal

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	founders      = []string{"a1", "a2", "b1", "b2", "c1", "c2"}
	incidentNames = []string{"runaway", "zone", "link", "bucket", "replay", "keys", "brokers", "full-disk", "slow-disk"}
)

// A schedule has the order of the incidents and their victims.
type schedule struct {
	order                        []string
	darkZone                     string
	slowLink, slowDisk, fullDisk string // brokers
}

// newSchedule picks three different brokers outside the zone that fails, so that no incident hides another.
func newSchedule(seed uint64) schedule {
	rnd := rand.New(rand.NewPCG(seed, 0))
	shuffled := func(names []string) []string {
		names = slices.Clone(names)
		rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		return names
	}
	dark := zones[rnd.IntN(len(zones))]
	victims := slices.DeleteFunc(shuffled(founders), func(broker string) bool { return zoneOf(broker) == dark })
	return schedule{order: shuffled(incidentNames), darkZone: dark, slowLink: victims[0], slowDisk: victims[1], fullDisk: victims[2]}
}

func zoneOf(broker string) string { return broker[:1] }

func TestEverySeedSchedulesEveryIncident(t *testing.T) {
	incidents := week{}.incidents()
	pairs := make(map[[2]string]bool)
	for n := range uint64(1000) {
		for _, seed := range []uint64{1 + n, math.MaxInt64 - n} {
			s := newSchedule(seed)
			for name := range incidents {
				if !slices.Contains(s.order, name) {
					t.Fatalf("seed %d lacks the incident %s: %+v", seed, name, s)
				}
			}
			taken := make(map[string]bool)
			for _, broker := range []string{s.slowLink, s.slowDisk, s.fullDisk} {
				if taken[broker] || zoneOf(broker) == s.darkZone {
					t.Fatalf("seed %d has two faults for broker %s: %+v", seed, broker, s)
				}
				taken[broker] = true
			}
			for i := range len(s.order) - 1 {
				pairs[[2]string(s.order[i:])] = true
			}
		}
	}
	if want := len(incidents) * (len(incidents) - 1); len(pairs) != want {
		t.Errorf("the seeds overlap %d ordered pairs of incidents, want %d", len(pairs), want)
	}
}
