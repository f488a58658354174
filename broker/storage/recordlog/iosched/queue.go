package iosched

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file orders the requests within a class. Their owners, which are streams, get equal bytes however many readers each
// has. The owner that has got the least goes first. Its arrears are the bytes by which it is behind.

const (
	overtakeAfter = time.Second
	// An owner without requests keeps its place for at least forgetAfter, because a consumer pauses between its calls.
	forgetAfter = time.Second
	// maxArrears limits the bytes that an owner may make up for, while the other owners wait.
	maxArrears = 2 << 20
	// nextRequestWithin is how long after a request its owner is expected to make another.
	nextRequestWithin = 50 * time.Millisecond
)

// A request is one slice of an operation.
type request struct {
	class    Class
	cost     int
	owner    uint64
	began    time.Time     // when its operation began
	since    time.Time     // when it began to wait, and then when it was admitted
	admitted chan struct{} // closed when it may run
}

// A queue holds the waiting requests of a class. It shares bytes between owners by start-time fair queuing: the owner that
// has got the fewest goes first. An owner's operations take turns, until they are older than overtakeAfter. Then the oldest
// goes first, because many large reads that progressed evenly would all miss their deadlines.
type queue struct {
	accounts map[uint64]*account // by owner
	waiting  []*account          // those that have requests
	front    int64               // the highest position of an account so far
	sweptAt  time.Time
}

// An account is an owner's part of a queue.
type account struct {
	requests []*request
	position int64 // grows by the cost of each admitted request
	inFlight int   // bytes
	lastCost int   // of the last request that has ended
	usedAt   time.Time
}

// claim returns the bytes that the owner has in flight, or is about to have.
func (a *account) claim() int {
	if a.inFlight == 0 && time.Since(a.usedAt) < nextRequestWithin {
		return a.lastCost
	}
	return a.inFlight
}

func byPosition(a, b *account) int { return cmp.Compare(a.position, b.position) }

func (q *queue) isEmpty() bool { return len(q.waiting) == 0 }

func (q *queue) add(r *request) {
	q.forgetIdleOwners()
	a := q.accountOf(r.owner)
	a.usedAt = time.Now()
	if len(a.requests) == 0 {
		// An owner that was idle may make up for at most maxArrears.
		a.position = max(a.position, q.front-maxArrears)
		q.waiting = append(q.waiting, a)
	}
	at := len(a.requests)
	// The slice of an old operation goes before those of operations that began later.
	for isOld := time.Since(r.began) > overtakeAfter; isOld && at > 0 && a.requests[at-1].began.After(r.began); {
		at--
	}
	a.requests = slices.Insert(a.requests, at, r)
}

// accountOf returns an owner's account. A new one begins level with the owner whose turn it is.
func (q *queue) accountOf(owner uint64) *account {
	if a := q.accounts[owner]; a != nil {
		return a
	}
	a := &account{position: q.front}
	if !q.isEmpty() {
		a.position = slices.MinFunc(q.waiting, byPosition).position
	}
	if q.accounts == nil {
		q.accounts = make(map[uint64]*account)
	}
	q.accounts[owner] = a
	return a
}

func (q *queue) forgetIdleOwners() {
	if time.Since(q.sweptAt) < forgetAfter {
		return
	}
	q.sweptAt = time.Now()
	maps.DeleteFunc(q.accounts, func(_ uint64, a *account) bool {
		return len(a.requests) == 0 && a.inFlight == 0 && time.Since(a.usedAt) > forgetAfter
	})
}

// next returns the request whose turn it is. The queue must not be empty.
func (q *queue) next() *request { return slices.MinFunc(q.waiting, byPosition).requests[0] }

// take removes the next request, and charges its owner.
func (q *queue) take() *request {
	r := q.next()
	a := q.accounts[r.owner]
	a.position += int64(r.cost)
	a.inFlight += r.cost
	q.front = max(q.front, a.position)
	q.remove(r)
	return r
}

// end must be called once for each request that take has returned.
func (q *queue) end(r *request) {
	a := q.accounts[r.owner]
	a.inFlight -= r.cost
	a.lastCost, a.usedAt = r.cost, time.Now()
}

// wouldCrowdOut reports whether the next request's owner already has as much in flight as the owners that are behind it.
// The volume serves requests in their order of arrival, so more would delay an owner that makes one request at a time.
func (q *queue) wouldCrowdOut() bool {
	next := q.accounts[q.next().owner]
	behind := 0
	for _, a := range q.accounts {
		if a.position < next.position {
			behind += a.claim()
		}
	}
	return behind > 0 && next.inFlight >= max(behind, smallWindow)
}

// remove reports whether the queue had the request.
func (q *queue) remove(r *request) bool {
	a := q.accounts[r.owner]
	if a == nil {
		return false
	}
	at := slices.Index(a.requests, r)
	if at < 0 {
		return false
	}
	a.requests = slices.Delete(a.requests, at, at+1)
	if len(a.requests) == 0 {
		q.waiting = slices.DeleteFunc(q.waiting, func(other *account) bool { return other == a })
	}
	return true
}

// arrears returns by how many bytes an owner is behind the owner that has got the most, up to maxArrears.
func (q *queue) arrears(owner uint64) int {
	a := q.accounts[owner]
	if a == nil {
		return 0
	}
	return int(min(q.front-a.position, maxArrears))
}

// rivals returns how many other owners are waiting.
func (q *queue) rivals(owner uint64) int {
	if a := q.accounts[owner]; a != nil && len(a.requests) > 0 {
		return len(q.waiting) - 1
	}
	return len(q.waiting)
}
