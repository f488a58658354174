// Package faults keeps the faults that users inject to test their applications, counts what they affect, and ends each
// fault on time. The gateway applies the API faults in its files called faults.go, and the playground applies the node faults.
// Faults exist only in the memory of one gateway.
package faults

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Kind names what a fault does.
type Kind string

// API faults affect one stream, except that LeaseErrors affects one lease table.
const (
	Throttle        Kind = "throttle"
	InternalError   Kind = "internal-error"
	ExpiredIterator Kind = "expired-iterator"
	LostResponse    Kind = "lost-response"
	Redeliver       Kind = "redeliver"
	Latency         Kind = "latency"
	Disconnect      Kind = "disconnect"
	LeaseErrors     Kind = "lease-errors"
)

// Node faults affect one broker of the playground.
const (
	Kill   Kind = "kill"
	Pause  Kind = "pause"
	CutOff Kind = "cut-off"
	Slow   Kind = "slow"
)

const (
	defaultDuration = time.Minute
	maxDuration     = 24 * time.Hour
	maxDelayMs      = 5000
)

// A scope is the field of a Spec that names a fault's target.
type scope string

const (
	ofStream scope = "stream"
	ofTable  scope = "table"
	ofNode   scope = "node"
)

// A rule says which fields a kind needs, and what it does.
type rule struct {
	kind   Kind
	scope  scope
	delays bool
	text   string // follows the target's name; RATE and DELAY stand for those fields
}

var rules = []rule{
	{Throttle, ofStream, false, "throttles RATE of puts and gets"},
	{InternalError, ofStream, false, "fails RATE of puts and gets"},
	{ExpiredIterator, ofStream, false, "expires RATE of iterators"},
	{LostResponse, ofStream, false, "loses the response to RATE of puts"},
	{Redeliver, ofStream, false, "repeats RATE of deliveries to queues and mappings"},
	{Latency, ofStream, true, "delays RATE of calls by DELAY"},
	{Disconnect, ofStream, false, "ends subscriptions after RATE of events"},
	{LeaseErrors, ofTable, false, "fails RATE of lease calls"},
	{Kill, ofNode, false, "is killed"},
	{Pause, ofNode, false, "is paused"},
	{CutOff, ofNode, false, "is cut off"},
	{Slow, ofNode, true, "is slowed down by DELAY"},
}

// rule returns the zero rule for an unknown kind.
func (k Kind) rule() rule {
	if i := slices.IndexFunc(rules, func(r rule) bool { return r.kind == k }); i >= 0 {
		return rules[i]
	}
	return rule{}
}

// Spec describes a fault to inject.
type Spec struct {
	Kind    Kind    `json:"kind"`
	Stream  string  `json:"stream,omitempty"`
	Table   string  `json:"table,omitempty"`
	Rate    float64 `json:"rate,omitempty"` // the share of records or calls that an API fault affects
	Node    string  `json:"node,omitempty"`
	DelayMs int64   `json:"delayMs,omitempty"` // for Latency and Slow
	// DurationMs is a minute if nil. With 0, the fault lasts until it is cleared.
	DurationMs *int64 `json:"durationMs,omitempty"`
}

// Fault is a fault that is active or has ended. Its times are by the gateway's clock.
type Fault struct {
	ID int `json:"id"`
	Spec
	Text    string `json:"text"`
	Calls   int64  `json:"calls"`             // that the fault has affected
	EndsMs  int64  `json:"endsMs,omitempty"`  // 0 is never
	EndedMs int64  `json:"endedMs,omitempty"` // 0 while the fault is active
}

// Target returns the name of the stream, the table or the node.
func (s Spec) Target() string { return cmp.Or(s.Stream, s.Table, s.Node) }

func (s Spec) duration() time.Duration {
	if s.DurationMs == nil {
		return defaultDuration
	}
	return time.Duration(*s.DurationMs) * time.Millisecond
}

// replaces reports whether s ends old. A node has one fault, and a stream or a table has one of each kind.
func (s Spec) replaces(old Spec) bool {
	if s.Node != "" {
		return s.Node == old.Node
	}
	return s.Kind == old.Kind && s.Target() == old.Target()
}

// namesOnly reports whether s has a target in this scope, and in no other.
func (s Spec) namesOnly(wanted scope) bool {
	for in, name := range map[scope]string{ofStream: s.Stream, ofTable: s.Table, ofNode: s.Node} {
		if (name != "") != (in == wanted) {
			return false
		}
	}
	return true
}

var tableName = regexp.MustCompile(`^[\w.-]{3,255}$`)

func (s Spec) validate(nodes []string) error {
	if ms := s.DurationMs; ms != nil {
		if *ms < 0 || *ms > maxDuration.Milliseconds() {
			return errors.New("the duration must be at most 24 hours, or 0 for no end")
		}
	}
	r := s.Kind.rule()
	isRate, isDelay := s.Rate > 0 && s.Rate <= 1, s.DelayMs >= 1 && s.DelayMs <= maxDelayMs
	switch {
	case r.kind == "":
		return fmt.Errorf("the kind must be one of %s", kindNames())
	case r.scope == ofNode && len(nodes) == 0:
		return errors.New("node faults need the playground: run 'shardstream playground'")
	case r.scope == ofNode && !slices.Contains(nodes, s.Node):
		return fmt.Errorf("%s needs one of the nodes %s", s.Kind, strings.Join(nodes, ", "))
	case !s.namesOnly(r.scope):
		return fmt.Errorf("%s needs a %s, and no other target", s.Kind, r.scope)
	case r.scope == ofTable && !tableName.MatchString(s.Table):
		return errors.New("a table's name is 3 to 255 letters, digits, '_', '.' or '-'")
	case r.scope != ofNode && !isRate:
		return errors.New("the rate must be above 0 and at most 1, such as 0.2 for 20 %")
	case r.delays && !isDelay:
		return fmt.Errorf("the delay must be 1 to %d ms", maxDelayMs)
	}
	return nil
}

func kindNames() string {
	var names []string
	for _, r := range rules {
		names = append(names, string(r.kind))
	}
	return strings.Join(names, ", ")
}

// String describes a valid fault.
func (s Spec) String() string {
	fields := strings.NewReplacer("RATE", fmt.Sprintf("%.4g %%", 100*s.Rate), "DELAY", fmt.Sprintf("%d ms", s.DelayMs))
	return s.Target() + " " + fields.Replace(s.Kind.rule().text)
}
