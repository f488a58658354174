package search

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/internal/jsonmatch"
)

const (
	// maxQueryBytes limits each text of a query.
	maxQueryBytes = 4 << 10
	// maxInstructions limits a compiled regular expression. A match takes at most its instructions
	// times the bytes of the data. Above quickMatch such steps, a match can be interrupted.
	maxInstructions = 2000
	quickMatch      = 1 << 24
)

var errSlowRegexp = errors.New("the regular expression needs too long")

// filter tests the keys and the data of records. It is safe for concurrent use.
type filter struct {
	key          string
	keyIsPrefix  bool
	text         *needle
	json         []jsonmatch.Matcher
	regexp       *regexp.Regexp
	instructions int // of regexp
}

func newFilter(q Query) (*filter, *kinesis.Error) {
	invalid := func(what string, err error) *kinesis.Error {
		return kinesis.InvalidArgument(fmt.Sprintf("Cannot use the %s: %v", what, err))
	}
	if max(len(q.Key), len(q.Text), len(q.Regexp), len(q.Where), len(q.Pattern)) > maxQueryBytes {
		return nil, invalid("query", fmt.Errorf("a key, text, regular expression, condition or pattern may have at most %d bytes", maxQueryBytes))
	}
	f := &filter{}
	key, cut := strings.CutSuffix(q.Key, "*")
	f.key, f.keyIsPrefix = key, cut || key == ""
	if q.Text != "" {
		f.text = newNeedle(q.Text)
	}
	if where := strings.TrimSpace(q.Where); where != "" {
		m, err := jsonmatch.ParseCondition(where)
		if err != nil {
			return nil, invalid("condition", err)
		}
		f.json = append(f.json, m)
	}
	if strings.TrimSpace(q.Pattern) != "" {
		m, err := jsonmatch.ParsePattern(q.Pattern)
		if err != nil {
			return nil, invalid("pattern", err)
		}
		f.json = append(f.json, m)
	}
	if q.Regexp != "" {
		if err := f.setRegexp(q.Regexp); err != nil {
			return nil, invalid("regular expression", err)
		}
	}
	return f, nil
}

func (f *filter) setRegexp(source string) error {
	parsed, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return err
	}
	if f.instructions = instructions(parsed); f.instructions > maxInstructions {
		return errors.New("it is too large. Use fewer alternatives or smaller counts")
	}
	f.regexp, err = regexp.Compile(source)
	return err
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

func (f *filter) matchesKey(key []byte) bool {
	if f.keyIsPrefix {
		key = key[:min(len(key), len(f.key))]
	}
	return string(key) == f.key
}

// matchesData runs the cheapest tests first. It fails only if ctx ends during a slow match.
func (f *filter) matchesData(ctx context.Context, data []byte, scratch *[]byte) (bool, error) {
	if f.text != nil && !f.text.isIn(data, scratch) {
		return false, nil
	}
	for _, m := range f.json {
		if !m.Match(data) {
			return false, nil
		}
	}
	if f.regexp == nil {
		return true, nil
	}
	if int64(len(data))*int64(f.instructions) <= quickMatch {
		return f.regexp.Match(data), nil
	}
	prefix, _ := f.regexp.LiteralPrefix()
	if !bytes.Contains(data, []byte(prefix)) {
		return false, nil
	}
	runes := &interruptible{ctx: ctx, data: bytes.NewReader(data)}
	if matches := f.regexp.MatchReader(runes); !runes.interrupted {
		return matches, nil
	}
	return false, errSlowRegexp
}

// interruptible is an io.RuneReader that ends early if its context ends.
type interruptible struct {
	ctx         context.Context
	data        *bytes.Reader
	runes       int
	interrupted bool
}

func (r *interruptible) ReadRune() (rune, int, error) {
	if r.runes++; r.runes%1024 == 0 && r.ctx.Err() != nil {
		r.interrupted = true
	}
	if r.interrupted {
		return 0, 0, io.EOF
	}
	return r.data.ReadRune()
}
