package recordfilter

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

const (
	// maxInstructions limits a compiled expression. A match takes at most its instructions times the
	// bytes of the data. Above quickMatch such operations, a match can be interrupted.
	maxInstructions = 2000
	quickMatch      = 1 << 24
	maxHints        = 16
)

// expression is a regular expression.
type expression struct {
	regexp       *regexp.Regexp
	instructions int
	// hints is empty, or has texts of which each match contains at least one. A search for them is up to 50 times faster than the
	// expression, so it rules out most data cheaply.
	hints []*needle
}

func newExpression(source string) (*expression, error) {
	parsed, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return nil, err
	}
	e := &expression{instructions: instructions(parsed)}
	if e.instructions > maxInstructions {
		return nil, errors.New("it is too large. Use fewer alternatives or smaller counts")
	}
	for _, text := range required(parsed) {
		e.hints = append(e.hints, &needle{lower: appendLowerASCII(nil, []byte(text)), isASCII: true})
	}
	e.regexp, err = regexp.Compile(source)
	return e, err
}

// instructions estimates the size of an expression's program, without the memory for compiling it.
func instructions(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += instructions(sub) * max(1, re.Min, re.Max)
	}
	return n
}

// required returns ASCII texts of which each match contains one, in some case. It returns none if it
// finds no such set.
func required(re *syntax.Regexp) (texts []string) {
	switch re.Op {
	case syntax.OpLiteral:
		if slices.Max(re.Rune) < utf8.RuneSelf {
			return []string{string(re.Rune)}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return required(re.Sub[0])
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			if other := required(sub); shortest(other) > shortest(texts) {
				texts = other
			}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			more := required(sub)
			texts = append(texts, more...)
			if len(more) == 0 || len(texts) > maxHints {
				return nil
			}
		}
	}
	return texts
}

func shortest(texts []string) (n int) {
	for _, text := range texts {
		if n == 0 || len(text) < n {
			n = len(text)
		}
	}
	return n
}

// matches tests the data as it is stored, and with JSON's escapes decoded. It fails only if ctx ends during a slow match.
func (e *expression) matches(ctx context.Context, data []byte, scratch *[]byte) (bool, error) {
	matches, err := e.matchesAsWritten(ctx, data, scratch)
	if matches || err != nil || bytes.IndexByte(data, '\\') < 0 {
		return matches, err
	}
	return e.matchesAsWritten(ctx, unescape(data), scratch)
}

func (e *expression) matchesAsWritten(ctx context.Context, data []byte, scratch *[]byte) (bool, error) {
	// Data without any hint can't match, with one exception: for (?i), the long s (U+017F) and the Kelvin sign (U+212A) match the
	// letters s and k, which the hints' ASCII search does not know.
	if len(e.hints) > 0 && !slices.ContainsFunc(e.hints, func(n *needle) bool { return n.isIn(data, scratch) }) &&
		!bytes.Contains(data, []byte("\u017f")) && !bytes.Contains(data, []byte("\u212a")) {
		return false, nil
	}
	if int64(len(data))*int64(e.instructions) <= quickMatch {
		return e.regexp.Match(data), nil
	}
	runes := &interruptible{ctx: ctx, data: bytes.NewReader(data)}
	if matches := e.regexp.MatchReader(runes); !runes.interrupted {
		return matches, nil
	}
	return false, ErrSlowRegexp
}

// interruptible is an io.RuneReader that ends early if its context ends.
type interruptible struct {
	ctx         context.Context
	data        *bytes.Reader
	runes       int
	interrupted bool
}

func (r *interruptible) ReadRune() (rune, int, error) {
	r.runes++
	if r.runes%1024 == 0 && r.ctx.Err() != nil {
		r.interrupted = true
	}
	if r.interrupted {
		return 0, 0, io.EOF
	}
	return r.data.ReadRune()
}
