package member

import (
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"
)

// translator writes memberlist's log lines to this program's log. Most lines get the debug level,
// because this package logs joins, deaths and refusals itself. A line that results from an
// operator's mistake becomes a warning with advice, at most once a minute for each kind of mistake.
type translator struct {
	logger *slog.Logger

	mu   sync.Mutex
	last map[string]time.Time // when each piece of advice was last logged
}

// advices maps memberlist's log lines to advice for the operator.
var advices = []struct {
	seen   *regexp.Regexp
	advice string
}{
	{
		regexp.MustCompile(`[Dd]ecrypt|not encrypted|Encryption|is encrypted`),
		"cannot decrypt gossip of another node; all nodes of a cluster need the same gossip key",
	},
	{
		regexp.MustCompile(`invalid msgType|msg type .* not supported|Message type .* not supported|failed to receive: |Failed to decode|missing message type byte|packet too short`),
		"a client that does not speak gossip connects to this node's gossip port; check which port it should use",
	},
	{
		regexp.MustCompile(`over TCP but UDP probes failed`),
		"gossip reaches another node by TCP but not by UDP; open the gossip port for UDP too, and check that the nodes can reach each other at their advertised addresses (--advertise)",
	},
	{
		regexp.MustCompile(`Binding to public address without encryption`),
		"gossip listens on a public address without a key; anyone who can reach it can read and send gossip",
	},
}

// Write logs one memberlist line, which has the form "[LEVEL] memberlist: text".
func (t *translator) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	for _, a := range advices {
		if !a.seen.MatchString(text) || strings.Contains(text, "failed to join") {
			continue
		}
		if t.due(a.advice) {
			t.logger.Warn(a.advice, "detail", withoutPrefix(text))
			return len(line), nil
		}
		break
	}
	t.logger.Debug("memberlist", "line", text)
	return len(line), nil
}

// due reports whether the advice may be logged now, and if so records the time.
func (t *translator) due(advice string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == nil {
		t.last = make(map[string]time.Time)
	}
	now := time.Now()
	if now.Sub(t.last[advice]) < time.Minute {
		return false
	}
	t.last[advice] = now
	return true
}

func withoutPrefix(text string) string {
	_, rest, found := strings.Cut(text, "memberlist: ")
	if !found {
		return text
	}
	return rest
}
