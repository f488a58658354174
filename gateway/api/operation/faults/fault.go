// Package faults keeps the faults that users inject to test their applications, and ends each fault
// on time. Package records applies the API faults, and the playground applies the node faults.
// Faults exist only in the memory of one gateway.
package faults

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Kind names what a fault does.
type Kind string

// API faults affect one stream.
const (
	Throttle        Kind = "throttle"
	InternalError   Kind = "internal-error"
	ExpiredIterator Kind = "expired-iterator"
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

// Spec describes a fault to inject.
type Spec struct {
	Kind    Kind    `json:"kind"`
	Stream  string  `json:"stream,omitempty"`
	Rate    float64 `json:"rate,omitempty"` // the share of records or calls that fail
	Node    string  `json:"node,omitempty"`
	DelayMs int64   `json:"delayMs,omitempty"` // for Slow
	// DurationMs is a minute if nil. With 0, the fault lasts until it is cleared.
	DurationMs *int64 `json:"durationMs,omitempty"`
}

// Fault is an active fault.
type Fault struct {
	ID int `json:"id"`
	Spec
	Text   string `json:"text"`
	EndsMs int64  `json:"endsMs,omitempty"` // by the gateway's clock; 0 is never
}

// Target returns the name of the stream or the node.
func (s Spec) Target() string { return cmp.Or(s.Stream, s.Node) }

func (s Spec) duration() time.Duration {
	if s.DurationMs == nil {
		return defaultDuration
	}
	return time.Duration(*s.DurationMs) * time.Millisecond
}

// replaces reports whether s ends old. A node has one fault, and a stream has one of each kind.
func (s Spec) replaces(old Spec) bool {
	return s.Node == old.Node && s.Stream == old.Stream && (s.Node != "" || s.Kind == old.Kind)
}

func (s Spec) validate(nodes []string) error {
	if ms := s.DurationMs; ms != nil && (*ms < 0 || *ms > maxDuration.Milliseconds()) {
		return errors.New("the duration must be at most 24 hours, or 0 for no end")
	}
	switch s.Kind {
	case Throttle, InternalError, ExpiredIterator:
		switch {
		case s.Stream == "" || s.Node != "":
			return fmt.Errorf("%s needs a stream and no node", s.Kind)
		case s.Rate <= 0 || s.Rate > 1:
			return errors.New("the rate must be above 0 and at most 1, such as 0.2 for 20 %")
		}
	case Kill, Pause, CutOff, Slow:
		switch {
		case len(nodes) == 0:
			return errors.New("node faults need the playground: run 'shardstream playground'")
		case !slices.Contains(nodes, s.Node) || s.Stream != "":
			return fmt.Errorf("%s needs one of the nodes %s, and no stream", s.Kind, strings.Join(nodes, ", "))
		case s.Kind == Slow && (s.DelayMs < 1 || s.DelayMs > maxDelayMs):
			return fmt.Errorf("the delay must be 1 to %d ms", maxDelayMs)
		}
	default:
		return errors.New("the kind must be throttle, internal-error, expired-iterator, kill, pause, cut-off or slow")
	}
	return nil
}

// String describes a valid fault.
func (s Spec) String() string {
	switch s.Kind {
	case Throttle:
		return fmt.Sprintf("%s throttles %.4g %% of puts and gets", s.Stream, 100*s.Rate)
	case InternalError:
		return fmt.Sprintf("%s fails %.4g %% of puts and gets", s.Stream, 100*s.Rate)
	case ExpiredIterator:
		return fmt.Sprintf("%s expires %.4g %% of iterators", s.Stream, 100*s.Rate)
	case Kill:
		return s.Node + " is killed"
	case Pause:
		return s.Node + " is paused"
	case CutOff:
		return s.Node + " is cut off"
	}
	return fmt.Sprintf("%s is slowed down by %d ms", s.Node, s.DelayMs)
}

// Rates holds the rates of a stream's API faults. It is nil for a stream without faults.
type Rates map[Kind]float64

// Pick returns one of the kinds at its rate, or "". roll is a random number in [0, 1). If the rates
// add up to more than 1, the last kinds get less than their rates.
func (r Rates) Pick(roll float64, kinds ...Kind) Kind {
	for _, kind := range kinds {
		if roll -= r[kind]; roll < 0 {
			return kind
		}
	}
	return ""
}
