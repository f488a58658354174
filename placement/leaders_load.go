package placement

import (
	"slices"
	"time"
)

// This file judges whether a broker that leads all shards of its group is so busy that other brokers should lead some.
// It ignores latency, because a slow disk delays a put whichever broker leads.

const (
	// LoadSeconds is how many seconds in a row a load must last before it counts.
	LoadSeconds = 3

	// A broker is busy from this share of the processor time that it can get. Above it, requests queue up.
	busyShare = 0.6
	// From this many cores, one goroutine can be the limit, however many cores are idle.
	busyCores = 1.0
	// From this many sent bytes per second, the network can be the limit. A virtual machine does not know
	// the speed of its link, so this is a quarter of a gigabit.
	busySent = 32e6
	// minCores keeps an idle broker on a saturated machine from counting as busy.
	minCores = 0.2
	// lightRatio is low enough that one broker can do the work of three light ones without being busy.
	lightRatio = 0.25
)

// LoadSample is a broker's load in one second.
type LoadSample struct {
	Used float64 // cores that the process used
	Free float64 // cores that it could have used in addition
	Sent float64 // bytes that its network interface sent
}

// Ratio returns the load as a multiple of the load from which a broker is busy.
func (s LoadSample) Ratio() float64 {
	return max(s.share()/busyShare, s.Used/busyCores, s.Sent/busySent)
}

func (s LoadSample) share() float64 { return s.Used / max(s.Used+s.Free, minCores) }

// Load is what a broker reports about itself.
type Load struct {
	Seconds []LoadSample  // the last LoadSeconds; fewer after a start
	Calm    time.Duration // how long the load has been light
}

// Light reports whether the load was light in any of its seconds. A shorter peak would not spread
// leaders, so it does not keep them spread either.
func (l Load) Light() bool {
	return len(l.Seconds) < LoadSeconds || slices.ContainsFunc(l.Seconds, func(s LoadSample) bool { return s.Ratio() < lightRatio })
}

// needs reports whether a leader has been at a limit for LoadSeconds, while another broker had room.
//
// Brokers that share a saturated machine or quota have the same room, so neither needs the other: spread
// leaders would only cost more. Their reports can be a second apart, so needs compares all pairs of seconds.
//
// The other broker must have room by the same measure by which the leader is busy: more free cores than the leader, by a fifth of
// what the leader uses; a whole free core; or at most half the leader's network traffic.
func (l Load) needs(other Load) bool {
	if len(l.Seconds) < LoadSeconds || len(other.Seconds) < LoadSeconds {
		return false
	}
	for _, s := range l.Seconds {
		for _, o := range other.Seconds {
			processor := s.share() >= busyShare && o.Free >= s.Free+s.Used/5
			goroutine := s.Used >= busyCores && o.Free >= busyCores
			network := s.Sent >= busySent && o.Sent <= s.Sent/2
			if !processor && !goroutine && !network {
				return false
			}
		}
	}
	return true
}
