// Package lazy keeps work out of the program's start, which each command pays for.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp compiles a constant pattern at its first use. It is for patterns with long repetitions or Unicode
// classes, which take up to a millisecond each.
func Regexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
