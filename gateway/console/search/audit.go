package search

import (
	"sync"
	"time"

	"shardstream/gateway/api/operation"
)

const (
	auditEvery   = time.Minute
	maxSearchers = 10_000
)

// searchers remembers when each caller last got an audit line for a stream.
type searchers struct {
	mu      sync.Mutex
	audited map[searcher]time.Time
}

type searcher struct{ accessKey, stream string }

// audit adds a line for the first step of a search. A caller can make up a cursor or use another caller's, so a
// later step gets a line too, unless the caller has a recent line for the stream.
func (s *searchers) audit(c *operation.Call, stream string, first bool) {
	if c.Audit == nil {
		return
	}
	key, _, _ := c.Caller("")
	who, now := searcher{key, stream}, c.Config.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !first && now.Sub(s.audited[who]) < auditEvery {
		return
	}
	if s.audited == nil || len(s.audited) >= maxSearchers {
		s.audited = make(map[searcher]time.Time)
	}
	s.audited[who] = now
	c.AuditSearch()
}
