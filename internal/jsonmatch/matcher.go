// Package jsonmatch finds values in JSON documents, and tests documents against conditions and patterns. A Condition is a text
// such as user.id = 7 (condition.go). A Pattern is JSON in the syntax of Lambda's filter criteria (pattern.go). A member is a
// name of a JSON object with its value.
//
// Only a document that seems to match is validated, because most documents of a search do not match. If an object repeats a name,
// the last member counts.
package jsonmatch

import "context"

// A Matcher tests documents. Invalid JSON never matches. A Matcher is safe for concurrent use.
//
// At worst, a match costs the size of the document times the size of the condition or pattern.
type Matcher interface {
	// Match fails only if ctx ends during a slow match. The document is then undecided.
	Match(ctx context.Context, doc []byte) (bool, error)
}

// A test examines one value as written, without space before it. An absent value is nil.
type test func(value []byte) bool

func exists([]byte) bool { return true }

// checkEvery is how many bytes a match examines between two looks at its context.
const checkEvery = 1 << 20

// A meter counts the work of one match. After it has stopped, every test passes at once, which ends all searches for
// a passing value. The result then has no meaning.
type meter struct {
	ctx   context.Context
	spent int
	err   error
}

// stops counts some bytes of work, and reports whether the match must end.
func (m *meter) stops(bytes int) bool {
	m.spent += bytes + 1
	if m.spent >= checkEvery {
		m.spent, m.err = 0, m.ctx.Err()
	}
	return m.err != nil
}
