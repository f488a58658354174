package pump

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/internal/jsonmatch"
	"shardstream/internal/jsonscan"
	"shardstream/internal/payload"
	"shardstream/stream"
)

// Filters are a mapping's filter criteria. Without any, all records pass.
type Filters []filter

type filter struct {
	*jsonmatch.Pattern
	readsData bool
	needsData bool // it names data outside of "$or"
	readsText bool // it lists values for data itself
}

// ParseFilters parses the patterns of filter criteria. It refuses fields that no record has.
func ParseFilters(patterns []string) (all Filters, err error) {
	for _, pattern := range patterns {
		var fields map[string]json.RawMessage
		if json.Unmarshal([]byte(pattern), &fields) != nil || len(fields) == 0 {
			return nil, errors.New(`a pattern is a JSON object such as {"data":{"status":["failed"]}}`)
		}
		var f filter
		if f.Pattern, err = jsonmatch.ParsePattern(pattern); err != nil {
			return nil, err
		}
		for _, field := range f.Fields {
			switch name, _, nested := strings.Cut(field.Path, "."); name {
			case "data":
				f.readsData = true
				if !nested && field.TakesText {
					f.readsText = true
				}
			case "partitionKey":
			default:
				return nil, fmt.Errorf(
					`a record has only the fields "data" and "partitionKey"; for a field of its JSON, write {"data":{%q:...}}`, field.Key)
			}
		}
		for key := range fields {
			f.needsData = f.needsData || key == "data" || strings.HasPrefix(key, "data.")
		}
		all = append(all, f)
	}
	return all, nil
}

// Check refuses a test whose result is the same for every record. ParseFilters accepts it, because stored mappings can have it.
func (all Filters) Check() error {
	for i, f := range all {
		for _, field := range f.Fields {
			if strings.HasPrefix(field.Path, "partitionKey.") || (field.Path == "partitionKey" && !field.TakesText) {
				return fmt.Errorf(
					`filter %d can find no value for %q, because a partition key is always a string: write {"partitionKey":["7"]}`, i+1, field.Path)
			}
		}
	}
	return nil
}

// A Verdict is what filters decide about a record.
type Verdict int

const (
	// Differs means that no filter matches.
	Differs Verdict = iota
	// NotJSON means that no filter matches, and one of them can't read the record's data.
	NotJSON
	// Passes means that the function gets the record.
	Passes
)

// A Cause is why one filter does not match a record. It has no text of the record.
type Cause struct {
	Kind   string `json:"cause"`
	Member string `json:"member,omitempty"` // for CauseMissing and CauseDiffers
}

// These are the kinds of causes.
const (
	CauseMissing   = "missing"
	CauseDiffers   = "differs"
	CauseNotJSON   = "notJson"
	CauseGzip      = "gzip"
	CauseAggregate = "aggregate"
)

// Judge tests a record. It fails only if ctx ends. The record is then undecided, and the
// caller must not move past it (E1).
func (all Filters) Judge(ctx context.Context, r stream.Record, scratch *[]byte) (Verdict, error) {
	return all.Explain(ctx, r, scratch, func(Cause) {})
}

// Explain is Judge, and also calls refused for each filter in order, until one matches.
func (all Filters) Explain(ctx context.Context, r stream.Record, scratch *[]byte, refused func(Cause)) (Verdict, error) {
	if len(all) == 0 {
		return Passes, nil
	}
	if err := ctx.Err(); err != nil { // a page of quick matches can be slow too
		return Differs, err
	}
	verdict, format := Differs, ""
	if slices.ContainsFunc(all, func(f filter) bool { return f.readsData }) {
		format = formatOf(r.Data)
	}
	for _, f := range all {
		cause, ok, err := f.compare(ctx, r, format, scratch)
		switch {
		case err != nil:
			return verdict, err
		case ok:
			return Passes, nil
		case cause.Kind == format:
			verdict = NotJSON
		}
		refused(cause)
	}
	return verdict, nil
}

// formatOf returns "" for JSON, and the kind of a cause for other data.
func formatOf(data []byte) string {
	if jsonscan.Valid(data) {
		return ""
	}
	if payload.Open(payload.Stored{Data: data}).IsAggregate() {
		return CauseAggregate
	}
	if payload.IsGzip(data) {
		return CauseGzip
	}
	return CauseNotJSON
}

// compare tests the record as a JSON object with the fields partitionKey and data. format is the result of formatOf. Data that
// is not JSON can match in two ways only: through an alternative that needs no data, or as a string, if the pattern lists
// values for data itself. Gzip data and aggregates never match as strings.
func (f filter) compare(ctx context.Context, r stream.Record, format string, scratch *[]byte) (_ Cause, ok bool, err error) {
	doc := kinesis.AppendJSONString(append((*scratch)[:0], `{"partitionKey":`...), r.PartitionKey)
	*scratch = doc
	switch {
	case !f.readsData:
	case format == "":
		doc = append(append(doc, `,"data":`...), r.Data...)
	default:
		if !f.needsData { // an alternative may match without the data
			_, ok, err = f.Compare(ctx, append(doc, '}'))
		}
		if ok || err != nil || !f.readsText || format != CauseNotJSON {
			return Cause{Kind: format}, ok, err
		}
		doc = kinesis.AppendJSONString(append(doc, `,"data":`...), r.Data)
	}
	*scratch = append(doc, '}')
	why, ok, err := f.Compare(ctx, *scratch)
	if why.Missing {
		return Cause{CauseMissing, why.Path}, ok, err
	}
	return Cause{CauseDiffers, why.Path}, ok, err
}
