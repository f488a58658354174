package metacache

import (
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// clockSlack is how far the times of records and metadata may be ahead of this clock. Leaders
	// stamp records up to 1 s ahead of the cluster's time (I20), and each node's reading of that time
	// is slightly off.
	clockSlack = 2 * time.Second
	// readingLife is how long the clock ignores earlier times, because they may come from
	// delayed messages. After that, the cluster's time has really gone back.
	readingLife = 10 * time.Second
)

// Clock is the cluster's time. Use it for every time that clients see or that records and metadata
// contain, because this machine's clock may be wrong. The watched broker sends the time, and the
// machine's monotonic clock advances the time between messages. Until the first message, Clock
// returns this machine's time.
//
// Deadlines and other durations within this process need only the monotonic clock.
type Clock struct {
	own     func() time.Time // this machine's clock
	reading atomic.Pointer[clockReading]
	date    atomic.Pointer[datedSecond] // caches the latest Date header
}

// clockReading pairs the cluster's time with this machine's time at the same moment.
type clockReading struct{ cluster, own time.Time }

// datedSecond is a second and its text in Date headers.
type datedSecond struct {
	unix int64
	text string
}

func (c *Clock) Now() time.Time {
	own := c.own()
	if r := c.reading.Load(); r != nil {
		return r.at(own)
	}
	return own
}

func (r *clockReading) at(own time.Time) time.Time { return r.cluster.Add(own.Sub(r.own)) }

// Skew returns how far this machine's clock is ahead of the cluster's time.
func (c *Clock) Skew() time.Duration {
	own := c.own()
	if r := c.reading.Load(); r != nil {
		return own.Sub(r.at(own))
	}
	return 0
}

// NowMs returns the cluster's time in Unix ms.
func (c *Clock) NowMs() int64 { return c.Now().UnixMilli() }

// LatestMs returns the latest time that a record or the metadata can have now, Unix ms.
func (c *Clock) LatestMs() int64 { return c.Now().Add(clockSlack).UnixMilli() }

// set sets the clock to the cluster's time in a broker's message. Within readingLife of the previous
// reading it does not move the clock back, because the message may have been delayed.
//
// set also ignores brokers without a raft leader. Their time stops after a while, and valid
// signatures would then seem to come from the future.
func (c *Clock) set(ms int64, leaderless bool) {
	if leaderless {
		return
	}
	own, cluster := c.own(), time.UnixMilli(ms)
	if r := c.reading.Load(); r != nil && own.Sub(r.own) < readingLife && cluster.Before(r.at(own)) {
		return
	}
	c.reading.Store(&clockReading{cluster, own})
}

// AppendDate appends the time in the format of the Date header. SDKs set their clocks by this header
// and sign with that time, so signatures must be checked against the same clock.
func (c *Clock) AppendDate(dst []byte) []byte {
	now := c.Now()
	d := c.date.Load()
	if d == nil || d.unix != now.Unix() {
		d = &datedSecond{now.Unix(), now.UTC().Format(http.TimeFormat)}
		c.date.Store(d)
	}
	return append(dst, d.text...)
}
