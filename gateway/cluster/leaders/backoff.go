package leaders

import (
	"context"
	"math/rand/v2"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/stream"
)

// These limits bound the backoff between attempts. A retry can succeed without
// new metadata, because a new leader may need a moment to start.
const (
	minRetryPause = 2 * time.Millisecond
	maxRetryPause = 100 * time.Millisecond
)

// MayRetry reports whether a call that failed with this kind may succeed later
// or at another node. The failed call may have stored its batch. Retrying is
// still safe, because leaders recognise a repeated batch by its request id
// (I22).
func MayRetry(k stream.Kind) bool {
	switch k {
	case stream.NotLeader, stream.Offline, stream.Stale, stream.Unavailable, stream.Timeout:
		return true
	}
	return false
}

// Backoff holds the backoff of one request while it retries calls to shard leaders.
type Backoff struct {
	client  *Client
	stream  uint64 // id of the shards' stream
	pause   time.Duration
	offline time.Time // when the request first found the shards offline; zero otherwise
}

// Backoff returns the backoff for a request to the shards of a stream.
func (c *Client) Backoff(streamID uint64) Backoff { return Backoff{client: c, stream: streamID} }

// Wait waits until the stream has changed since m, or until the next attempt is
// due. It returns false if ctx has ended or OfflineWait has passed.
//
// Wait ignores changes to other streams. A broker's failure causes many changes
// per second, and each attempt of a put resends its records.
func (p *Backoff) Wait(ctx context.Context, m *metadata.View, why stream.Kind) bool {
	p.client.Retries.WithLabelValues(why.String()).Inc()
	p.pause = wait.Backoff{First: minRetryPause, Max: maxRetryPause}.Next(p.pause)
	// Add jitter, so that a dead leader's requests do not all retry at once.
	limit := p.pause/2 + rand.N(p.pause)
	if why != stream.Offline {
		p.offline = time.Time{}
	} else {
		if p.offline.IsZero() {
			p.offline = time.Now()
		}
		left := p.client.OfflineWait - time.Since(p.offline)
		if left <= 0 {
			return false
		}
		limit = min(limit, left)
	}
	soon, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := m.Stream(p.stream)
	_, err := p.client.Metacache.Await(soon, func(now *metadata.View) bool { return now.Stream(p.stream) != before })
	if err == nil {
		p.pause = 0 // the leader may have changed, so reset the backoff
	}
	return ctx.Err() == nil
}
