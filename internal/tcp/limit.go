package tcp

import (
	"net"
	"slices"
	"sync"
)

// Limit bounds the connections of unknown clients. It makes room for each new connection, because
// refusing new connections would let one client lock all others out.
type Limit struct {
	Max int

	mu      sync.Mutex
	clients []client // oldest first
}

type client struct {
	conn net.Conn
	host string
}

// Add counts conn. Above Max, it closes the oldest connection of the host that has the most.
func (l *Limit) Add(conn net.Conn) {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	if evicted := l.add(client{conn, host}); evicted != nil {
		_ = evicted.Close()
	}
}

func (l *Limit) add(c client) (evicted net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients = append(l.clients, c)
	if len(l.clients) <= l.Max {
		return nil
	}
	perHost := make(map[string]int)
	for _, c := range l.clients {
		perHost[c.host]++
	}
	evicted = slices.MaxFunc(l.clients, func(a, b client) int { return perHost[a.host] - perHost[b.host] }).conn
	l.removeLocked(evicted)
	return evicted
}

// Remove stops counting conn, and does not close it.
func (l *Limit) Remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(conn)
}

func (l *Limit) removeLocked(conn net.Conn) {
	l.clients = slices.DeleteFunc(l.clients, func(c client) bool { return c.conn == conn })
}
