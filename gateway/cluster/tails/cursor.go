package tails

import (
	"context"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/membudget"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// freeBytes is the size up to which an event needs no memory from the budget. The limit on the number of subscriptions bounds the
// memory of such events.
const freeBytes = 16 << 10

var errSilent = stream.Errorf(stream.Timeout, "gateway.subscription", "timed out waiting for a message from the leader")

// A cursor is a position in a shard that one leader keeps. Its events are consecutive, so its owner must close it after an
// error, and after an event with NeedsBytes.
type cursor struct {
	link    *link
	release func() // from chooseLink
	id      uint64
	call    *leaders.NodeCall
	ctx     context.Context // ends if the link breaks or the shard gets another leader; the cause says why
	cancel  context.CancelCauseFunc
	events  chan *pb.TailEvent // capacity 1; other cursors may get the same event, so nobody may change it
	failure error              // the leader's error, in place of an event; set before events is closed
	copies  int                // how many times its stored size an event takes

	// link.mu protects these fields.
	request  *pb.TailRequest // nil once the broker has it
	credit   credit
	credited bool // the broker may send an event
}

// A credit asks for one event.
type credit struct {
	maxBytes int
	paced    bool            // the credit may wait, so that the event has more records
	share    membudget.Share // pays for the event
	hold     membudget.Hold  // what is reserved so far
}

// open returns a cursor at the shard's leader. The leader learns of it with the first credit. stays may be nil.
func (c *Client) open(ctx context.Context, request *pb.TailRequest, stays func(*metadata.Stream) bool, lane lane) (*cursor, error) {
	m := c.leaders.Metacache.Load()
	id := stream.ShardID{Stream: stream.StreamID(request.Shard.StreamId), Number: request.Shard.Shard}
	v, shard, node, err := leaders.LeaderOf(m, id)
	if err != nil {
		return nil, err
	}
	key, release := c.chooseLink(node, lane, id.Stream)
	l, err := c.link(key)
	if err != nil {
		release()
		return nil, err
	}
	if c.leaders.AcceptsReferrals(l.broker) {
		request.Zone = c.leaders.ZoneReads.Zone
	}
	u := &cursor{link: l, release: release, request: request, events: make(chan *pb.TailEvent, 1), copies: 1}
	if len(v.DataKeys) > 0 {
		u.copies = 2 // the stored batches, and their decrypted copies
	}
	u.ctx, u.cancel = context.WithCancelCause(ctx)
	u.call = &leaders.NodeCall{
		Node: node, Stream: v, Shards: []uint32{shard.Number}, Stays: stays,
		Cancel: func() { u.cancel(leaders.ErrMoved) },
	}
	c.leaders.Begin(m, u.call)
	l.add(u)
	return u, nil
}

func (u *cursor) close() {
	u.link.client.leaders.Inflight.End(u.call)
	u.link.remove(u)
	u.release()
}

// grant asks for the next event. The cursor takes over the credit's reservation.
func (u *cursor) grant(c credit) { u.link.queue(u, c) }

// receive waits for the event of the last credit. timeout may be nil.
func (u *cursor) receive(timeout <-chan time.Time) (*pb.TailEvent, error) {
	select {
	case e, ok := <-u.events:
		if !ok {
			return nil, u.failure
		}
		return e, nil
	case <-u.ctx.Done():
		return nil, context.Cause(u.ctx)
	case <-timeout:
		return nil, errSilent
	}
}

// fail passes on the leader's error. It leaves ctx alone, because the owner may still be fetching the previous event's referral.
func (u *cursor) fail(err error) {
	u.failure = err
	close(u.events)
}

// takeHold returns the reservation of the last event, which the caller must release.
func (u *cursor) takeHold() membudget.Hold {
	u.link.mu.Lock()
	defer u.link.mu.Unlock()
	hold := u.credit.hold
	u.credit.hold = membudget.Hold{}
	return hold
}

// chargeLocked changes the reservation to the size of an event that has arrived, and reports whether the budget has room.
func (u *cursor) chargeLocked(bytes int) bool {
	if bytes <= freeBytes {
		u.credit.hold.Release()
		return true
	}
	return u.credit.hold.TrySet(u.credit.share, int64(u.copies*bytes))
}
