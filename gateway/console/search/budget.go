package search

import (
	"net/http"
	"runtime"
	"sync"
	"time"

	"shardstream/gateway/kinesis"
)

const (
	// These limit the steps that run at a time.
	maxKeySteps, maxGatewaySteps = 4, 8
	// maxTurns limits the load on the brokers, whatever the size of the gateway.
	maxTurns = 4
	// slowRead is when a read gives up its turn, because it waits for a bucket or a silent leader.
	slowRead = 20 * time.Millisecond
	// A worker yields its core after examining yieldBytes. Each record also counts recordCost bytes.
	yieldBytes, recordCost = 32 << 10, 64
)

// Budget limits what all searches of a gateway use together, so that puts and gets keep their speed.
type Budget struct {
	// turns has an element for each worker that reads or examines batches now. Its capacity is half of
	// the processors.
	turns chan struct{}
	// rests is set if there is only one CPU. A worker then sleeps at the end of each turn for as long as it has worked, up to
	// slowRead, so that searches leave about half of the CPU to other requests.
	rests bool

	searchers searchers

	mu    sync.Mutex
	steps int
	byKey map[string]int // running steps by access key
}

// NewBudget returns the budget for this process's processors.
func NewBudget() *Budget {
	processors := runtime.GOMAXPROCS(0)
	return &Budget{turns: make(chan struct{}, min(max(1, processors/2), maxTurns)), rests: processors == 1, byKey: make(map[string]int)}
}

// admit starts a step. After a success, the caller must call leave. Without authentication, key is "".
func (b *Budget) admit(key string) *kinesis.Error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.steps == maxGatewaySteps || (key != "" && b.byKey[key] == maxKeySteps) {
		const message = "This access key or gateway runs too many searches at once. Wait a moment, or stop another search."
		return &kinesis.Error{Status: http.StatusTooManyRequests, Code: "TooManySearches", Message: message}
	}
	b.steps++
	b.byKey[key]++
	return nil
}

func (b *Budget) leave(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.steps--
	b.byKey[key]--
	if b.byKey[key] == 0 {
		delete(b.byKey, key)
	}
}

// A turn is a worker's right to use a processor. Workers get their turns in the order in which they asked.
type turn struct {
	budget *Budget
	held   bool
	since  time.Time
	bytes  int // examined since the last yield
}

// take waits for the turn, and reports whether it came before cancel was closed.
func (t *turn) take(cancel <-chan struct{}) bool {
	if !t.held {
		select {
		case t.budget.turns <- struct{}{}:
			t.held, t.since = true, time.Now()
		case <-cancel:
		}
	}
	return t.held
}

// pass gives up the turn, if the worker holds it.
func (t *turn) pass() {
	if !t.held {
		return
	}
	if t.budget.rests {
		time.Sleep(min(time.Since(t.since), slowRead))
	}
	t.held = false
	<-t.budget.turns
}

// spend counts a record that the worker is about to examine.
func (t *turn) spend(bytes int) {
	t.bytes += bytes + recordCost
	if t.bytes >= yieldBytes {
		t.bytes = 0
		yield()
	}
}

// during calls read, and gives up the turn if read takes longer than slowRead. The caller must hold the turn before, and must
// call take afterwards. If the timer has fired, it has released the turn, and Stop returns false.
func (t *turn) during(read func()) {
	timer := time.AfterFunc(slowRead, func() { <-t.budget.turns })
	defer func() { t.held = timer.Stop() }()
	read()
}
