package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A fence makes a stream reject puts, and can stop its mappings, queues and channels. The stop belongs to the stream, so it
// changes no consumer's settings, and a mirror that replaces the stream does not inherit it.

// abandonedRoundMs is how long a channel's round must be without a gateway to count as abandoned.
const abandonedRoundMs = 30_000

func (d *draft) fenceStream(c *pb.FenceStream) *pb.CommandResult {
	if c.GetAll() { // in one entry, so that no running mapping forwards into a stream that is already fenced
		for _, s := range d.Streams() {
			if canFence(s) {
				d.setFence(s, c)
			}
		}
		return &pb.CommandResult{}
	}
	s, refusal := d.liveStream(c.GetName())
	switch {
	case refusal != nil:
		return refusal
	case c.GetFenced() && s.GetMirror() != nil:
		return refuse(stream.Invalid, "stream %s is a mirror, so it takes no puts anyway", s.GetName())
	}
	d.setFence(s, c)
	return &pb.CommandResult{StreamId: s.GetId()}
}

func canFence(s *pb.Stream) bool { return !IsLedger(s) && !IsDeleted(s) && s.GetMirror() == nil }

func (d *draft) setFence(s *pb.Stream, c *pb.FenceStream) {
	if !c.GetFenced() && s.GetFencedMs() == 0 {
		return
	}
	s = d.editStream(s.GetId())
	switch {
	case !c.GetFenced():
		s.FencedMs, s.FencedWithAll = 0, false
		if !PausedAfterRestore(s) {
			s.ConsumersStoppedMs = 0
		}
		return
	case s.FencedMs == 0:
		s.FencedMs, s.FencedWithAll = d.now, c.GetAll()
	case !c.GetAll():
		s.FencedWithAll = false
	}
	if c.GetStopConsumers() && !ConsumersStopped(s) {
		s.ConsumersStoppedMs = d.now
	}
}

// FenceTargets returns the sorted names of the streams that a command fences, or unfences, if it applies to all streams.
func (m *View) FenceTargets(fence bool) []string {
	return slices.DeleteFunc(m.StreamNames(), func(name string) bool {
		s := m.StreamByName(name).Stream
		return !canFence(s) || (!fence && s.GetFencedMs() == 0)
	})
}

// ConsumersStopped reports whether a fence or a restore has stopped a stream's mappings, queues and channels.
func ConsumersStopped(s *pb.Stream) bool { return s.GetConsumersStoppedMs() != 0 }

// ChannelRuns reports whether a gateway should work on the rounds of a stream's channel.
//
// A stopped channel finishes its round, because the cursors must cover every object that it has written. But a round
// that was abandoned before the stop belongs to a site that was down, and the other site has delivered its records.
func ChannelRuns(s *pb.Stream, c *pb.Channel) bool {
	if !Delivers(c) || c.GetStandby() {
		return false
	}
	if !ConsumersStopped(s) {
		return true
	}
	round := c.GetRound()
	return round != nil && round.GetClaimedUntilMs()+abandonedRoundMs > s.GetConsumersStoppedMs()
}
