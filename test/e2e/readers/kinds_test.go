package readers

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/harness/site"
)

// The name of a kind is also that of its reader's access key, and of the consumer, function or bucket that the reader needs.
const (
	application   = "application"
	subscription  = "subscription"
	queue         = "queue"
	mapping       = "mapping"
	fanOutMapping = "fan-out-mapping"
	forwarding    = "forwarding"
	channel       = "channel"
	mirror        = "mirror"
	consoleTail   = "console-tail"
	tail          = "tail"
	tailNoFollow  = "tail-no-follow"
	search        = "search"
	backup        = "backup"
)

// kind is a way to read a stream. It has either start or once.
type kind struct {
	name     string
	start    func(*reader)       // starts a reader that follows the stream until the event ends
	once     func(*reader) error // reads the stream as it is now
	protocol string              // of the function that the reader needs in the delivery roles file, if any
}

var kinds = []kind{
	{name: application, start: startApplication},
	{name: subscription, start: startSubscription},
	{name: queue, start: startQueue},
	{name: mapping, start: startMapping, protocol: "http"},
	{name: fanOutMapping, start: startFanOutMapping, protocol: "http"},
	{name: forwarding, start: startForwarding, protocol: "kinesis"},
	{name: channel, start: startChannel},
	{name: mirror, start: startMirror},
	{name: consoleTail, start: startConsoleTail},
	{name: tail, start: startTail},
	{name: tailNoFollow, once: runTail},
	{name: search, once: runSearch},
	{name: backup, once: runBackup},
}

// pollPause is the pause of a reader that has found nothing new, or has failed.
const pollPause = 200 * time.Millisecond

// reader is one kind's reader in one event.
type reader struct {
	kind
	w      *world
	stream string

	listedAt *site.Site // the site that reports its troubles, or nil
	listedAs string     // its name there

	failure error // the first step that the reader has failed; later steps ignore the reader

	mu      sync.Mutex
	records []string // the names of the records that it has got
	problem problem  // of its last call, as the client or the command has seen it
}

// add notes that the reader has got a record.
func (r *reader) add(data []byte) { r.addPrefix(data, len(data)) }

// addPrefix is add for a reader that gets only the beginning of a large record.
func (r *reader) addPrefix(prefix []byte, size int) {
	name := r.w.nameOf(prefix, size)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(r.records, name)
}

// handle is add for a reader that gets its next record only when its handler has returned.
func (r *reader) handle(data []byte) {
	r.add(data)
	r.w.handlers.RLock() // waits while the event holds the handlers
	defer r.w.handlers.RUnlock()
}

// note records the result of a call, which may be nil.
func (r *reader) note(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problem = problemOf(err)
}

// seen returns the reader's records and its problem.
func (r *reader) seen() ([]string, problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.records), r.problem
}

// problem is a reason of `consumers list`, or the same thing as a client or a command sees it.
type problem string

const (
	broken      problem = "broken"
	denied      problem = "denied"
	discarded   problem = "discarded"
	expired     problem = "expired"
	failing     problem = "failing"
	keyUnusable problem = "key-unusable"
	stalled     problem = "stalled"
	throttled   problem = "throttled"
	warning     problem = "warning"

	refused   problem = "refused"   // only of clients: the gateway does not accept their position
	undecoded problem = "undecoded" // only of commands and the console
	waiting   problem = "waiting"   // only of commands
)

// errorPatterns translates the errors of clients and commands. The first match counts.
var errorPatterns = []struct {
	pattern *regexp.Regexp
	problem problem
}{
	{regexp.MustCompile(`KMSDisabled|is disabled`), keyUnusable},
	{regexp.MustCompile(`AccessDenied`), denied},
	{regexp.MustCompile(`read-bytes-per-second`), throttled},
	{regexp.MustCompile(`still waits`), waiting},
	{regexp.MustCompile(`InvalidArgument`), refused},
	{regexp.MustCompile(`decode|tested as stored`), undecoded},
	{regexp.MustCompile(`\b(expired|deleted|trim)\b`), expired},
}

// problemOf returns "" for nil, and the text of an error that no pattern matches.
func problemOf(err error) problem {
	if err == nil {
		return ""
	}
	for _, p := range errorPatterns {
		if p.pattern.MatchString(err.Error()) {
			return p.problem
		}
	}
	return problem(fmt.Sprintf("%q", err))
}

// repeat calls step in the background until the event ends, with a pause after each call.
func (r *reader) repeat(pause time.Duration, step func(context.Context) error) {
	ctx := r.w.t.Context()
	r.w.background.Go(func() {
		for ctx.Err() == nil {
			r.note(step(ctx))
			_ = wait.For(ctx, pause) // the loop's condition checks the context
		}
	})
}

// site returns the home site as the reader sees it: through the readers' gateway, and with its own access key.
func (r *reader) site() *site.Site { return r.w.home.Via(r.w.gateway).As(r.name) }
