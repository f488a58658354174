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
	if q.Invert && (q.Sequence != "" || q.Key+q.Text+q.Regexp+q.Where+q.Pattern == "") {
		return nil, kinesis.InvalidArgument("Cannot invert the query: it needs a key, text, regular expression, condition or pattern, and no sequence number")
	}
	data, err := recordfilter.New(recordfilter.Conditions{Text: q.Text, Regexp: q.Regexp, Where: q.Where, Pattern: q.Pattern})
	if err != nil {
		return nil, kinesis.InvalidArgument("Cannot use " + err.Error())
	}
	return &filter{stream.ParseKeyFilter(q.Key), data}, nil
}

func newHistogram(field string) (*recordfilter.Histogram, *kinesis.Error) {
	if len(field) > maxQueryBytes {
		return nil, kinesis.InvalidArgument(fmt.Sprintf("Cannot count by the field: its path may have at most %d bytes", maxQueryBytes))
	}
	h, err := recordfilter.NewHistogram(field, maxCountBytes)
	if err != nil {
		return nil, kinesis.InvalidArgument("Cannot count by the field: " + err.Error())
	}
	return h, nil
}
