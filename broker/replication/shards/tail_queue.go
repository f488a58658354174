package shards

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// maxResponseBytes limits the batches in one message of Tails. A larger event gets a message of its own. On a full link,
// a stream waits for about one message of each other stream.
const maxResponseBytes = 128 << 10

// A tailQueue has the events that wait to be sent to one gateway, at most one for each credit. Kinesis streams take turns,
// and readers that get the same event share one delivery.
type tailQueue struct {
	wake chan struct{} // capacity 1; has a value if a message may be ready

	mu       sync.Mutex
	turns    []stream.StreamID // the keys of byStream, in the order in which they are served
	byStream map[stream.StreamID][]*queuedDelivery
	latest   map[stream.ShardID]*queuedDelivery // the delivery that other readers of the shard may join
}

// A readyEvent is a reader's event or error that is not sent yet.
type readyEvent struct {
	reader uint64
	shard  stream.ShardID
	event  *pb.TailEvent
	err    error
	bytes  int // of the batches, including those of a referral
	hold   membudget.Hold
}

// A queuedDelivery has the equal events of several readers. It is empty if all of them were closed.
type queuedDelivery struct {
	shard  stream.ShardID
	events []readyEvent
}

func newTailQueue() *tailQueue {
	return &tailQueue{
		wake:     make(chan struct{}, 1),
		byStream: make(map[stream.StreamID][]*queuedDelivery),
		latest:   make(map[stream.ShardID]*queuedDelivery),
	}
}

// add queues an event and takes over its memory. It drops the event if the reader's context has ended.
func (q *tailQueue) add(ctx context.Context, e readyEvent) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() != nil {
		e.hold.Release()
		return
	}
	d := q.latest[e.shard]
	if d == nil || e.err != nil || !proto.Equal(d.events[0].event, e.event) {
		id := e.shard.Stream
		if _, hasTurn := q.byStream[id]; !hasTurn {
			q.turns = append(q.turns, id)
		}
		d = &queuedDelivery{shard: e.shard}
		q.byStream[id] = append(q.byStream[id], d)
		q.latest[e.shard] = d
	}
	d.events = append(d.events, e)
	wait.Wake(q.wake)
}

// drop removes the events of closed readers, whose contexts must have ended.
func (q *tailQueue) drop(isClosed func(reader uint64) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, deliveries := range q.byStream {
		for _, d := range deliveries {
			d.drop(isClosed)
			if d.isEmpty() {
				q.sealLocked(d)
			}
		}
		q.byStream[id] = slices.DeleteFunc(deliveries, (*queuedDelivery).isEmpty)
	}
}

// sealLocked keeps other readers from joining a delivery that leaves the queue.
func (q *tailQueue) sealLocked(d *queuedDelivery) {
	if q.latest[d.shard] == d {
		delete(q.latest, d.shard)
	}
}

// take removes the deliveries of the next message. The caller must release their memory.
func (q *tailQueue) take() (taken []*queuedDelivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	room := maxResponseBytes
	for len(q.turns) > 0 {
		id := q.turns[0]
		waiting := q.byStream[id]
		n := 0
		for _, d := range waiting {
			bytes := d.events[0].bytes
			if bytes > room && len(taken) > 0 {
				break
			}
			q.sealLocked(d)
			taken = append(taken, d)
			room -= bytes
			n++
		}
		if n < len(waiting) { // the message is full
			if n > 0 {
				q.byStream[id] = slices.Delete(waiting, 0, n)
				q.turns = append(q.turns[1:], id)
			}
			wait.Wake(q.wake)
			break
		}
		delete(q.byStream, id)
		q.turns = q.turns[1:]
	}
	return taken
}

func (d *queuedDelivery) isEmpty() bool { return len(d.events) == 0 }

func (d *queuedDelivery) drop(isClosed func(reader uint64) bool) {
	kept := d.events[:0]
	for _, e := range d.events {
		if isClosed(e.reader) {
			e.hold.Release()
		} else {
			kept = append(kept, e)
		}
	}
	clear(d.events[len(kept):])
	d.events = kept
}

// tailsMessage returns the message for some deliveries, which takes over their memory.
func tailsMessage(deliveries []*queuedDelivery) rpc.Held {
	var holds membudget.Holds
	response := new(pb.TailsResponse)
	for _, queued := range deliveries {
		d := &pb.TailDelivery{Event: queued.events[0].event}
		if err := queued.events[0].err; err != nil {
			d = &pb.TailDelivery{Error: pb.ErrorKind(rpc.KindOf(err)), Detail: err.Error(), Reason: uint32(stream.ReasonOf(err))}
		}
		for _, e := range queued.events {
			holds.Add(e.hold)
			d.Readers = append(d.Readers, e.reader)
		}
		response.Deliveries = append(response.Deliveries, d)
	}
	return rpc.Held{Message: response, Release: holds.Release}
}
