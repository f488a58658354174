package tail

import (
	"net/http"
	"sync"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/internal/throttle"
)

// These limits apply to one poll.
const (
	maxRecords = 500
	maxShards  = 100
	// The shards share answerBytes, but each returns at least one record. Leaders send whole batches,
	// so a poll also starts no further read after maxCost bytes.
	answerBytes = 768 << 10
	maxCost     = 2 << 20
	// A live tail skips records if it is more than maxPollsBehind polls behind. It assumes that a poll
	// returns at least minPace records.
	maxPollsBehind = 4
	minPace        = 5
	// searchCost is the charge in bytes for a question that a leader may have to answer from its disk.
	searchCost = 4 << 10
)

type rates struct{ polls, bytes throttle.Rate }

var (
	keyRates     = rates{throttle.Rate{PerSecond: 5, Burst: 20}, throttle.Rate{PerSecond: 2 << 20, Burst: 8 << 20}}
	gatewayRates = rates{throttle.Rate{PerSecond: 20, Burst: 80}, throttle.Rate{PerSecond: 8 << 20, Burst: 32 << 20}}
)

// Caps limits the tails of each access key, and of a whole gateway. The zero value is ready to use.
type Caps struct {
	mu      sync.Mutex
	zero    time.Time // of the buckets' clock
	gateway usage
	keys    throttle.Table[string, usage, *usage]
}

type usage struct{ polls, bytes throttle.Bucket }

// Idle implements throttle.Idler.
func (u *usage) Idle(now time.Duration) bool {
	return u.polls.Full(keyRates.polls, now) && u.bytes.Full(keyRates.bytes, now)
}

func (u *usage) admit(r rates, now time.Duration) bool {
	return u.bytes.Take(r.bytes, now, 0) && u.polls.Take(r.polls, now, 1)
}

// admit charges maxCost in advance, which limits how many polls hold batches in memory at once. After
// a success, the caller must call settle.
func (c *Caps) admit(key string, at time.Time) *kinesis.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.zero.IsZero() {
		c.zero = at
	}
	if now := at.Sub(c.zero); c.keys.At(key, now).admit(keyRates, now) && c.gateway.admit(gatewayRates, now) {
		c.chargeLocked(key, now, maxCost)
		return nil
	}
	return &kinesis.Error{
		Status: http.StatusTooManyRequests, Code: "TailRateExceeded",
		Message: "The tails of this access key or gateway have reached their rate cap. Wait a moment, or close other tails.",
	}
}

// settle replaces the advance of an admitted poll with its real cost.
func (c *Caps) settle(key string, at time.Time, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := at.Sub(c.zero)
	c.chargeLocked(key, now, bytes)
	c.keys.At(key, now).bytes.Refund(maxCost)
	c.gateway.bytes.Refund(maxCost)
}

func (c *Caps) chargeLocked(key string, now time.Duration, bytes int) {
	c.keys.At(key, now).bytes.Overdraw(keyRates.bytes, now, int64(bytes))
	c.gateway.bytes.Overdraw(gatewayRates.bytes, now, int64(bytes))
}
