package member

import (
	"log/slog"
	"regexp"
	"strings"
	"time"

	"golang.org/x/time/rate"
)

// translator writes memberlist's log lines to this program's log. All lines get the debug level,
// because this package logs joins, deaths and refusals itself. A line that results from an
// operator's mistake also becomes a warning with advice, at most once a minute for each kind of mistake.
type translator struct {
	logger *slog.Logger

	warnings [len(advices)]rate.Sometimes
}

func newTranslator(logger *slog.Logger) *translator {
	t := &translator{logger: logger}
	for i := range t.warnings {
		t.warnings[i].Interval = time.Minute
	}
	return t
}

// advices maps memberlist's log lines to advice for the operator.
var advices = [...]struct {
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

// Write logs one memberlist line.
func (t *translator) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	t.logger.Debug("memberlist", "line", text)
	for i, a := range advices {
		if a.seen.MatchString(text) && !strings.Contains(text, "failed to join") {
			t.warnings[i].Do(func() { t.logger.Warn(a.advice, "detail", text) })
			break
		}
	}
	return len(line), nil
}
