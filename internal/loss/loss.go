// Package loss stops a change whose side effect the user has not accepted.
//
// A loss is a side effect that deletes or hides the only copy of data, or lets two sites do the same work. A check that
// could not run counts as a loss too. The user accepts a loss by its name, so that no consent covers a loss that the user
// has not seen.
package loss

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Unchecked is the name of every loss that stands for a check that could not run.
const Unchecked = "unchecked"

// A Loss is one reason to stop a change. Several losses may share a name.
type Loss struct {
	Name  string `json:"name"`  // a lower-case word, or a number of records or values
	Cause string `json:"cause"` // what would be lost, and how to avoid that; without a final period
}

// Named returns a loss with a formatted cause.
func Named(name, format string, args ...any) Loss {
	return Loss{Name: name, Cause: fmt.Sprintf(format, args...)}
}

// Records returns a loss whose name is its number of records. The number must stay the same when the user repeats the change.
func Records(count uint64, format string, args ...any) Loss {
	return Named(strconv.FormatUint(count, 10), format, args...)
}

// Check returns an *Error if accepted lacks the name of any of the losses.
func Check(losses []Loss, accepted []string) error {
	var refused []Loss
	for _, l := range losses {
		if !slices.Contains(accepted, l.Name) && !slices.Contains(refused, l) {
			refused = append(refused, l)
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return &Error{Losses: refused}
}

// Error is the refusal of a change.
type Error struct {
	Losses []Loss // those that the user has not accepted
}

// Names returns the distinct names that the user would have to accept.
func (e *Error) Names() []string {
	var names []string
	for _, l := range e.Losses {
		if !slices.Contains(names, l.Name) {
			names = append(names, l.Name)
		}
	}
	return names
}

// Causes returns a sentence for each loss, and says that nothing was changed.
func (e *Error) Causes() string {
	var causes strings.Builder
	for _, l := range e.Losses {
		causes.WriteString(l.Cause + ". ")
	}
	return causes.String() + "Nothing was changed."
}

func (e *Error) Error() string {
	return e.Causes() + " To proceed anyway, add --accept-loss " + strings.Join(e.Names(), ",")
}

// Consent is the part of an HTTP request's body that accepts losses.
type Consent struct {
	AcceptLoss []string `json:"acceptLoss,omitempty"`
}
