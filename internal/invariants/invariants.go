// Package invariants lets a type verify its invariants after each step. The checks exist only with the build tag
// "invariants", so a release pays nothing for them.
package invariants

import "errors"

// ErrViolated is wrapped in the value with which a failed check panics.
var ErrViolated = errors.New("invariant violated")
