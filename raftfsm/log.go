package raftfsm

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// newHclog returns a logger that passes raft's messages to slog at a lower
// level, because raft warns about routine events. If quiet is set, raft's
// warnings become debug messages.
func newHclog(to *slog.Logger, quiet bool) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(&sink{to: to, quiet: quiet, logged: make(map[string]time.Time), now: time.Now})
	return l
}

type sink struct {
	to    *slog.Logger
	quiet bool
	now   func() time.Time

	mu     sync.Mutex
	logged map[string]time.Time // when each warning was last logged
}

// Raft warns about a dead peer several times a second. The sink logs each
// warning once per repeatAfter, and remembers at most maxWarnings of them.
const (
	repeatAfter = time.Minute
	maxWarnings = 256
)

// allow reports whether to log a warning, and records the time if so. Two warnings count as the same
// if they have the same message and peer.
func (s *sink) allow(msg string, args []any) bool {
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "peer" || args[i] == "server-id" {
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := s.logged[key]; ok && now.Sub(at) < repeatAfter {
		return false
	}
	if len(s.logged) >= maxWarnings {
		clear(s.logged)
	}
	s.logged[key] = now
	return true
}

func (s *sink) Accept(name string, level hclog.Level, msg string, args ...any) {
	at := slog.LevelDebug
	switch {
	case level >= hclog.Error:
		if s.allow(msg, args) {
			at = slog.LevelWarn
		}
	case level == hclog.Warn && strings.Contains(msg, "using fallback address"):
		// Raft logs this at each dial. The address in raft's log is a harmless fallback.
	case level == hclog.Warn && !s.quiet:
		if s.allow(msg, args) {
			at = slog.LevelInfo
		}
	}
	s.to.Log(context.Background(), at, msg, append([]any{"part", name}, args...)...)
}
