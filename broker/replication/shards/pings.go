package shards

import (
	"time"

	"shardstream/broker/membership/link"
	"shardstream/stream"
)

// A shard leader serves reads only while it can prove that it still leads. That proof is the read lease, which each
// response of the Raft leader renews. Without those responses, pings to the followers take its place.

const (
	// distanceBeats is the most heartbeats between two pings of a partner. They tell a distant partner from a slow one.
	distanceBeats = int(2 * time.Second / link.HeartbeatEvery)
	// pingsPerBeat is this process's budget for the read lease. If it has more followers, each gets fewer pings.
	pingsPerBeat = 10
	// At a heartbeat, the read lease is lateLease old if the previous heartbeat has no response yet. If it is endingLease
	// old, it can end before the next heartbeat.
	lateLease   = link.HeartbeatEvery * 3 / 2
	endingLease = link.ReadLease - lateLease
	// uselessAfter is the round-trip time above which a ping confirms nothing, with a margin for late timers.
	uselessAfter = link.ReadLease + link.HeartbeatEvery/2
)

// A pinger decides when one replication stream carries a ping. Its times are by peers.elapsed.
//
// A ping's response comes after all responses that were pending on the other node. So pings let this node serve reads
// while the Raft leader does not renew its read lease; see Host.reading.
type pinger struct {
	peers *peers
	peer  *peer

	sentAt       time.Duration // 0 before the first ping
	waitingSince time.Duration // when a ping last followed one that had its response
	beats        int           // since sentAt
	wasLate      bool          // the lease was older than lateLease at the previous heartbeat
}

// beat must be called once per heartbeat. It returns the ping to send, or 0. A ping is its own sending time, which the peer
// echoes.
//
// A ping is due every distanceBeats, to measure the round trip. While the read lease is at risk, a follower's node gets one
// at each heartbeat. With more than pingsPerBeat such nodes, each gets one only every few heartbeats. A node that has not
// responded for uselessAfter gets none for the lease, because its responses would come too late to prove anything.
func (p *pinger) beat() uint64 {
	p.beats++
	now, confirmed := p.peers.elapsed(), time.Duration(p.peer.confirmed.Load())
	isWaiting := confirmed < p.sentAt
	isUseless := isWaiting && now-max(confirmed, p.waitingSince) > uselessAfter
	isInBudget := p.beats*pingsPerBeat >= int(p.peers.followers.Load())
	isLeaseAtRisk := p.reviewLease()

	isForReads := isLeaseAtRisk && p.peer.isFollower.Load() && isInBudget && !isUseless
	isForDistance := p.sentAt == 0 || p.beats >= distanceBeats
	if !isForReads && !isForDistance {
		return 0
	}
	if !isWaiting {
		p.waitingSince = now
	}
	p.sentAt, p.beats = now, 0
	return uint64(now)
}

// reviewLease reports whether reads may soon depend on pings: the raft leader's response has just become late, or the lease
// is about to end. Responses that are steadily late, as on an overloaded network, still renew the lease in time.
func (p *pinger) reviewLease() (isAtRisk bool) {
	if p.peers.host.answered == nil {
		return true
	}
	age := p.peers.host.answered()
	isLate := age > lateLease
	hasBecomeLate := isLate && !p.wasLate
	p.wasLate = isLate
	return hasBecomeLate || age > endingLease
}

// confirmed reports whether a node has answered a ping that was sent within the given time.
func (p *peers) confirmed(node stream.NodeID, within time.Duration) bool {
	at := p.peer(node).confirmed.Load()
	return at > 0 && p.elapsed()-time.Duration(at) < within
}
