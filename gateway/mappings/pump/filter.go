package pump

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"shardstream/gateway/kinesis"
	"shardstream/internal/jsonmatch"
	"shardstream/stream"
)

// Filters are a mapping's filter criteria. Without any, all records pass.
type Filters []filter

type filter struct {
	jsonmatch.Matcher
	needsData bool
}

// ParseFilters parses the patterns of filter criteria. It refuses fields that no record has, because such a
// pattern would drop all records in silence.
func ParseFilters(patterns []string) (all Filters, err error) {
	for _, pattern := range patterns {
		var fields map[string]json.RawMessage
		if json.Unmarshal([]byte(pattern), &fields) != nil || len(fields) == 0 {
			return nil, errors.New(`a pattern is a JSON object such as {"data":{"status":["failed"]}}`)
		}
		var f filter
		if f.Matcher, err = jsonmatch.ParsePattern(pattern); err != nil {
			return nil, err
		}
		if err := checkFields(fields); err != nil {
			return nil, err
		}
		f.needsData = fields["data"] != nil
		all = append(all, f)
	}
	return all, nil
}

// checkFields refuses the unknown fields of a valid pattern, and those of its alternatives.
func checkFields(fields map[string]json.RawMessage) error {
	for name := range fields {
		if name != "data" && name != "partitionKey" && name != "$or" {
			return fmt.Errorf(`a record has only the fields "data" and "partitionKey"; for a field of its JSON, write {"data":{%q:...}}`, name)
		}
	}
	var alternatives []map[string]json.RawMessage
	_ = json.Unmarshal(fields["$or"], &alternatives) // fails if the pattern has none
	for _, fields := range alternatives {
		if err := checkFields(fields); err != nil {
			return err
		}
	}
	return nil
}

// accept reports whether a record matches any filter.
func (all Filters) accept(r stream.Record, scratch *[]byte) bool {
	if len(all) == 0 {
		return true
	}
	doc := kinesis.AppendJSONString(append((*scratch)[:0], `{"partitionKey":`...), r.PartitionKey)
	isJSON := json.Valid(r.Data)
	if isJSON {
		doc = append(append(doc, `,"data":`...), r.Data...)
	}
	*scratch = append(doc, '}')
	return slices.ContainsFunc(all, func(f filter) bool { return (isJSON || !f.needsData) && f.Match(*scratch) })
}
