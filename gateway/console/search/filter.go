package search

import (
	"fmt"

	"shardstream/gateway/kinesis"
	"shardstream/internal/recordfilter"
	"shardstream/stream"
)

// maxQueryBytes limits each text of a query.
const maxQueryBytes = 4 << 10

// filter tests the keys and the data of records. It is safe for concurrent use.
type filter struct {
	key stream.KeyFilter
	*recordfilter.Filter
}

func newFilter(q Query) (*filter, *kinesis.Error) {
	if max(len(q.Key), len(q.Text), len(q.Regexp), len(q.Where), len(q.Pattern)) > maxQueryBytes {
		return nil, kinesis.InvalidArgument(fmt.Sprintf(
			"Cannot use the query: a key, text, regular expression, condition or pattern may have at most %d bytes", maxQueryBytes))
	}
	data, err := recordfilter.New(recordfilter.Conditions{Text: q.Text, Regexp: q.Regexp, Where: q.Where, Pattern: q.Pattern})
	if err != nil {
		return nil, kinesis.InvalidArgument("Cannot use " + err.Error())
	}
	return &filter{stream.ParseKeyFilter(q.Key), data}, nil
}
