package controller

import (
	"time"

	"shardstream/broker/membership/link"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// brokerSession is the connection over which a broker sends its beats to the controller.
type brokerSession struct {
	controller  *controller
	node        string
	incarnation uint64
	number      uint64 // 0 for the session of the controller's own node
}

// open begins a session. It replaces an earlier session of the same node.
func (c *controller) open(node string, incarnation uint64) *brokerSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastSession++
	c.sessions[node] = c.lastSession
	return &brokerSession{controller: c, node: node, incarnation: incarnation, number: c.lastSession}
}

// ended tells the detector that a session has ended, unless the node has already begun a new session.
func (s *brokerSession) ended() {
	if s == nil {
		return
	}
	c := s.controller
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sessions[s.node] == s.number {
		delete(c.sessions, s.node)
		c.detector.connectionBroken(s.node, s.incarnation)
		c.wake()
	}
}

// answerBeat records what a heartbeat says about a broker's health, clock and load. The response
// has the cluster's time, and tells the broker whether it is fenced.
func (c *controller) answerBeat(s *brokerSession, b *pb.Beat) (*pb.BeatAnswer, error) {
	const op = "broker.Session"
	state := c.control.Meta.State()
	known := state.Broker(s.node)
	switch {
	case known == nil || known.Incarnation < s.incarnation:
		return nil, stream.Errorf(stream.Unavailable, op, "node %s is not registered in incarnation %d", s.node, s.incarnation)
	case known.Incarnation > s.incarnation:
		return nil, stream.Errorf(stream.Stale, op, "another process has registered as node %s: two processes must not use the same node id", s.node)
	}
	now, monotonic := time.Now(), c.control.Clock.Since().Milliseconds()
	c.cfg.Slow.Report(s.node, b.SlowEvidence)
	isSlow := c.cfg.Slow.IsSlow(stream.NodeID(s.node)) || b.LinkSlow
	health := link.Health{
		Stalled: b.DiskStalled, Full: b.DiskFull, Crowded: b.DiskCrowded,
		Slow: isSlow, Stopping: b.Stopping, Restoring: b.Restoring,
	}
	c.mu.Lock()
	c.updateBrokersLocked(now, state) // the broker may have registered since the last tick
	changed := c.detector.healthOf(s.node) != health
	lag := time.Duration(b.LagUs) * time.Microsecond
	isMember := c.detector.beat(now, beat{node: s.node, incarnation: s.incarnation, lag: lag, health: health})
	if !isMember {
		c.mu.Unlock()
		return nil, stream.Errorf(stream.Unavailable, op, "node %s is not part of this cluster", s.node)
	}
	c.clocks.set(s.node, b.ClockMs, monotonic)
	c.loads[s.node] = b.Load
	c.frames.update(s.node, s.incarnation, b.JournalFrame)
	offset, ok := c.clocks.median(c.clocksExpected, c.control.Clock.ClusterMs()-monotonic)
	c.healthChanged = c.healthChanged || changed
	restoring := c.detector.restoring()
	c.mu.Unlock()
	fenced := known.State == pb.BrokerState_BROKER_STATE_FENCED
	if changed || fenced {
		c.wake()
	}
	answer := &pb.BeatAnswer{
		Number: b.Number, RaftIndex: state.Index(), Fenced: fenced,
		SlowVerdicts: c.cfg.Slow.Verdicts(), Restoring: restoring,
	}
	if ok {
		answer.ClusterMs = monotonic + offset
	}
	return answer, nil
}
