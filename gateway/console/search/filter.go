package search

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/internal/jsonmatch"
	"shardstream/stream"
)

// maxQueryBytes limits each text of a query.
const maxQueryBytes = 4 << 10

var errSlowJSON = errors.New("the JSON condition or pattern needs too long")

// filter tests the keys and the data of records. It is safe for concurrent use.
type filter struct {
	key    stream.KeyFilter
	text   *needle
	json   []jsonmatch.Matcher
	regexp *expression
}

func newFilter(q Query) (*filter, *kinesis.Error) {
	invalid := func(what string, err error) *kinesis.Error {
		return kinesis.InvalidArgument(fmt.Sprintf("Cannot use the %s: %v", what, err))
	}
	if max(len(q.Key), len(q.Text), len(q.Regexp), len(q.Where), len(q.Pattern)) > maxQueryBytes {
		return nil, invalid("query", fmt.Errorf("a key, text, regular expression, condition or pattern may have at most %d bytes", maxQueryBytes))
	}
	f := &filter{key: stream.ParseKeyFilter(q.Key)}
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
		var err error
		if f.regexp, err = newExpression(q.Regexp); err != nil {
			return nil, invalid("regular expression", err)
		}
	}
	return f, nil
}

// matchesData runs the cheapest tests first. It fails only if ctx ends during a slow match.
func (f *filter) matchesData(ctx context.Context, data []byte, scratch *[]byte) (bool, error) {
	if f.text != nil && !f.text.isIn(data, scratch) {
		return false, nil
	}
	for _, m := range f.json {
		if matches, err := m.Match(ctx, data); err != nil {
			return false, errSlowJSON
		} else if !matches {
			return false, nil
		}
	}
	if f.regexp == nil {
		return true, nil
	}
	return f.regexp.matches(ctx, data, scratch)
}
