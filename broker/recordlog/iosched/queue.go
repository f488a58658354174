package iosched

import (
	"slices"
	"time"
)

const overtakeAfter = time.Second

// A request is one slice of an operation.
type request struct {
	class    Class
	cost     int
	owner    uint64
	began    time.Time     // when its operation began
	since    time.Time     // when it began to wait, and then when it was admitted
	admitted chan struct{} // closed when it may run
}

// A queue holds the waiting requests of a class. Owners take turns. An owner's operations do too, until they are older than
// overtakeAfter. Then the oldest goes first, because many large reads that progressed evenly would all miss their deadlines.
type queue struct {
	turns   []uint64 // the owners that have requests
	byOwner map[uint64][]*request
}

func (q *queue) isEmpty() bool { return len(q.turns) == 0 }

func (q *queue) add(r *request) {
	if q.byOwner == nil {
		q.byOwner = make(map[uint64][]*request)
	}
	own := q.byOwner[r.owner]
	if len(own) == 0 {
		q.turns = append(q.turns, r.owner)
	}
	at := len(own)
	for isOld := time.Since(r.began) > overtakeAfter; isOld && at > 0 && own[at-1].began.After(r.began); {
		at--
	}
	q.byOwner[r.owner] = slices.Insert(own, at, r)
}

// next returns the request whose turn it is. The queue must not be empty.
func (q *queue) next() *request { return q.byOwner[q.turns[0]][0] }

// take removes the next request, and ends its owner's turn.
func (q *queue) take() *request {
	r := q.next()
	q.turns = append(q.turns[1:], r.owner)
	q.remove(r)
	return r
}

// remove reports whether the queue had the request.
func (q *queue) remove(r *request) bool {
	own := q.byOwner[r.owner]
	at := slices.Index(own, r)
	switch {
	case at < 0:
		return false
	case len(own) > 1:
		q.byOwner[r.owner] = slices.Delete(own, at, at+1)
	default:
		delete(q.byOwner, r.owner)
		q.turns = slices.DeleteFunc(q.turns, func(owner uint64) bool { return owner == r.owner })
	}
	return true
}
