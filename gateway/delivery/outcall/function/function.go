// Package function calls the functions that the operator has named for event source mappings. A mapping reads a stream, and
// passes each batch of records to a function as an event. A function is a URL with one of the protocols in protocols.go, or
// another stream to which the records are forwarded (forward.go).
//
// Two rules hold for all protocols:
//   - A call follows no redirect, and no API request can supply an address (E8).
//   - A call that has not reached the function never counts as an attempt (E5). A mapping can give up on a batch after some
//     attempts, and an outage of the network or of a server must not cause that.
//
// A failure record is what a mapping sends to its failure destination about a batch that it has given up on.
package function

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"shardstream/internal/foreign"
)

// Function is one entry of the operator's configuration.
type Function struct {
	Name        string
	Role        string // the ARN of the role that has the function
	Concurrency int    // how many calls one gateway makes at a time; at least 1
	Timeout     time.Duration
	// Forwards means that calls need Call.Records instead of Call.Event. Such a function supports no tumbling windows, and takes
	// records of any size.
	Forwards bool
	// Invoke makes one call. It ends with ctx, or after the function's timeout. If the function forwards,
	// each stored record restarts the timeout.
	Invoke func(ctx context.Context, c Call) Result

	mayBeEmulator func() bool // nil if the configuration decides
}

// Slots returns how many calls one gateway may make at a time now.
func (f *Function) Slots() int {
	if f.mayBeEmulator != nil && f.mayBeEmulator() {
		return 1
	}
	return f.Concurrency
}

// Call is one batch.
type Call struct {
	Qualifier string // a version or an alias; may be empty
	Event     []byte
	Records   []Record // in the order of their shard
}

// Record is a record to forward.
type Record struct {
	PartitionKey   string // empty if it has none
	SequenceNumber string
	Data           []byte
}

// Outcome says whether a call counts as an attempt, and whether it succeeded.
type Outcome int

const (
	// NotReached is no connection, a throttle or a server error. The call does not count as an attempt (E5).
	NotReached Outcome = iota
	// Failed is an error, a crash or a timeout of the function.
	Failed
	// Responded means that the function has returned Result.Body.
	Responded
)

// Result is what became of a call.
type Result struct {
	Outcome Outcome
	Body    []byte
	// Done is how many of the first records a forwarding function has finished, although the outcome is not Responded.
	Done int
	// Problem explains an outcome other than Responded. It is one short line without secrets or addresses.
	Problem string
	// Quote is what the server has said about the problem, as one short line.
	Quote foreign.Text
	// Warning is advice for the operator if the outcome rests on a guess. It has no text of the function.
	Warning string
	// Status, Version and FunctionError are for the responseContext of a failure record.
	Status                 int
	Version, FunctionError string
}

// Err returns the problem with its quote.
func (r Result) Err() error {
	if r.Quote == (foreign.Text{}) {
		return errors.New(r.Problem)
	}
	return fmt.Errorf("%s: %w", r.Problem, r.Quote)
}

// Throttled reports whether the function's server has refused the call because it is busy.
func (r Result) Throttled() bool {
	return r.Outcome == NotReached && (r.Status == http.StatusTooManyRequests || r.Status == http.StatusServiceUnavailable)
}

// Cause returns the kind of the problem, without any text of the function.
func (r Result) Cause() string {
	switch {
	case r.Throttled():
		return "the function is busy or unavailable"
	case r.Outcome == Failed:
		return "the function has failed"
	case r.Outcome == Responded:
		return "the function's response reports a failure, or is not valid"
	case r.Status == http.StatusOK:
		return "the server responds, but does not take all records"
	case r.Status > http.StatusOK:
		return fmt.Sprint("the function's server responds with status ", r.Status)
	}
	return "the calls do not reach the function"
}
