package tails

import (
	"sync"
	"time"
)

// A connection reports when bytes last arrived, even if they do not complete a message. The Tails streams of package
// brokers implement it.
type connection interface {
	LastReceived() time.Time
}

// liveness records when a link last received anything from its broker. That tells a full link from an unresponsive broker.
type liveness struct {
	mu          sync.Mutex
	conn        connection // nil if the link sees only whole messages
	lastMessage time.Time
}

func (l *liveness) watch(call tailsCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn, _ = call.(connection)
}

func (l *liveness) noteMessage() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastMessage = time.Now()
}

func (l *liveness) lastReceived() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.LastReceived().After(l.lastMessage) {
		return l.conn.LastReceived()
	}
	return l.lastMessage
}
