package mappings

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/kinesis"
	"shardstream/internal/lazy"
	pb "shardstream/proto/shardstream/v1"
)

// This file reads and checks the members of requests.

const (
	maxBody       = 256 << 10
	maxFilters    = 10
	reportsFailed = "ReportBatchItemFailures"
)

// changes has the members that Update can change. Answers have them too.
type changes struct {
	BatchSize                      *int64
	MaximumBatchingWindowInSeconds *int64
	ParallelizationFactor          *int64
	MaximumRetryAttempts           *int64
	MaximumRecordAgeInSeconds      *int64
	TumblingWindowInSeconds        *int64
	BisectBatchOnFunctionError     *bool
	FunctionResponseTypes          []string
	DestinationConfig              *destinationConfig
	FilterCriteria                 *filterCriteria `json:",omitempty"`
	MetricsConfig                  *metricsConfig  `json:",omitempty"`
}

type (
	destinationConfig struct {
		OnFailure target
		OnSuccess target `json:",omitzero"`
	}
	target struct {
		Destination string `json:",omitempty"`
	}
	filterCriteria struct{ Filters []filter }
	filter         struct{ Pattern string }
	metricsConfig  struct{ Metrics []string }
)

type updateInput struct {
	changes
	FunctionName *string
	Enabled      *bool
}

type createInput struct {
	updateInput
	EventSourceArn            string
	StartingPosition          *string
	StartingPositionTimestamp *float64
	Tags                      map[string]string
}

// decode refuses the members that In lacks, such as those of other sources, unless they are empty.
func decode[In any](body []byte) (*In, *kinesis.Error) {
	if len(body) > maxBody {
		return nil, &kinesis.Error{Status: http.StatusRequestEntityTooLarge, Code: "RequestTooLargeException", Message: fmt.Sprintf("The request must have at most %d bytes.", maxBody)}
	}
	in := new(In)
	var members map[string]any
	if len(body) == 0 {
		return in, nil
	}
	if err := errors.Join(json.Unmarshal(body, &members), json.Unmarshal(body, in)); err != nil {
		message := "The request is not a JSON object."
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && members != nil {
			message = fmt.Sprintf("The field %s can't be a JSON %s.", wrong.Field[strings.LastIndex(wrong.Field, ".")+1:], wrong.Value)
		}
		return nil, &kinesis.Error{Status: http.StatusBadRequest, Code: "InvalidRequestContentException", Message: message}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		_, known := reflect.TypeFor[In]().FieldByName(name)
		text, _ := json.Marshal(members[name])
		isEmpty := slices.Contains([]string{"null", `""`, "[]", "{}"}, string(text))
		if !known && !isEmpty {
			return nil, invalid("Unsupported %.100s parameter for given event source mapping type.", name)
		}
	}
	return in, nil
}

// violations lists the broken constraints of Lambda's model.
type violations []string

func (vs *violations) add(value any, member, constraint string) {
	*vs = append(*vs, fmt.Sprintf("Value '%.200s' at '%s' failed to satisfy constraint: Member must %s", fmt.Sprint(value), member, constraint))
}

func (vs *violations) within(n *int64, member string, least, most int64) {
	switch {
	case n == nil:
	case *n < least:
		vs.add(*n, member, fmt.Sprint("have value greater than or equal to ", least))
	case *n > most:
		vs.add(*n, member, fmt.Sprint("have value less than or equal to ", most))
	}
}

func (vs *violations) oneOf(value, member string, set ...string) {
	if !slices.Contains(set, value) {
		vs.add(value, member, "satisfy enum value set: ["+strings.Join(set, ", ")+"]")
	}
}

func (vs *violations) atMost(value any, length int, member string, most int) {
	if length > most {
		vs.add(value, member, fmt.Sprint("have length less than or equal to ", most))
	}
}

func (vs violations) failure() *kinesis.Error {
	switch len(vs) {
	case 0:
		return nil
	case 1:
		return kinesis.Validation("1 validation error detected: " + vs[0])
	}
	return kinesis.Validation(fmt.Sprintf("%d validation errors detected: %s", len(vs), strings.Join(vs[:min(len(vs), 10)], "; ")))
}

func missing(member string) string {
	return "1 validation error detected: Value null at '" + member + "' failed to satisfy constraint: Member must not be null."
}

// functionName matches a name, a partial ARN or an ARN. Its groups are account, name and qualifier.
var functionName = lazy.Regexp(`^(?:(?:arn:aws[-a-z]*:lambda:[-a-z0-9]+:)?(\d{12}):function:)?([\w.-]{1,64})(?::(\$LATEST|[\w-]{1,128}))?$`)

func (in *updateInput) violations() (vs violations) {
	if in.FunctionName != nil && !functionName().MatchString(*in.FunctionName) {
		vs.add(*in.FunctionName, "functionName", "be the name or the ARN of a function")
	}
	vs.within(in.BatchSize, "batchSize", 1, 10_000)
	vs.within(in.MaximumBatchingWindowInSeconds, "maximumBatchingWindowInSeconds", 0, 300)
	vs.within(in.ParallelizationFactor, "parallelizationFactor", 1, 10)
	vs.within(in.MaximumRetryAttempts, "maximumRetryAttempts", -1, 10_000)
	vs.within(in.MaximumRecordAgeInSeconds, "maximumRecordAgeInSeconds", -1, 604_800)
	vs.within(in.TumblingWindowInSeconds, "tumblingWindowInSeconds", 0, 900)
	for _, t := range in.FunctionResponseTypes {
		vs.oneOf(t, "functionResponseTypes", reportsFailed)
	}
	if d := in.DestinationConfig; d != nil {
		vs.atMost(d.OnFailure.Destination, len(d.OnFailure.Destination), "destinationConfig.onFailure.destination", 350)
	}
	if f := in.FilterCriteria; f != nil {
		for i, one := range f.Filters {
			vs.atMost(one.Pattern, len([]rune(one.Pattern)), fmt.Sprintf("filterCriteria.filters.%d.member.pattern", i+1), 4096)
		}
	}
	if m := in.MetricsConfig; m != nil {
		vs.atMost(m.Metrics, len(m.Metrics), "metricsConfig.metrics", 3)
		for _, name := range m.Metrics {
			vs.oneOf(name, "metricsConfig.metrics", "EventCount", "ErrorCount", "KafkaMetrics")
		}
	}
	return vs
}

func set[T int32 | uint32](field *T, value *int64) {
	if value != nil {
		*field = T(*value)
	}
}

// apply changes settings by an input without violations, and checks the result.
func (in *updateInput) apply(s *pb.MappingSettings, account string) *kinesis.Error {
	if in.FunctionName != nil {
		parts := functionName().FindStringSubmatch(*in.FunctionName)
		s.Function, s.Qualifier = parts[2], parts[3]
		if parts[1] != "" && parts[1] != account {
			return errNoFunction
		}
	}
	set(&s.BatchSize, in.BatchSize)
	set(&s.BatchingWindowS, in.MaximumBatchingWindowInSeconds)
	set(&s.Lanes, in.ParallelizationFactor)
	set(&s.MaxRetries, in.MaximumRetryAttempts)
	set(&s.MaxAgeS, in.MaximumRecordAgeInSeconds)
	set(&s.TumblingWindowS, in.TumblingWindowInSeconds)
	if in.BisectBatchOnFunctionError != nil {
		s.Bisect = *in.BisectBatchOnFunctionError
	}
	if in.FunctionResponseTypes != nil {
		s.ReportsFailures = len(in.FunctionResponseTypes) > 0
	}
	if d := in.DestinationConfig; d != nil {
		s.OnFailure = d.OnFailure.Destination
		if d.OnSuccess.Destination != "" {
			return invalid("Unsupported DestinationConfig parameter for given event source mapping type.")
		}
	}
	if in.FilterCriteria != nil {
		s.Filters = nil
		for _, f := range in.FilterCriteria.Filters {
			s.Filters = append(s.Filters, f.Pattern)
		}
	}
	if in.MetricsConfig != nil {
		s.Metrics = in.MetricsConfig.Metrics
	}
	switch {
	case s.MaxAgeS >= 0 && s.MaxAgeS < 60:
		return invalid("MaximumRecordAgeInSeconds must be -1, or at least 60.")
	case s.TumblingWindowS > 0 && s.Lanes > 1:
		return invalid("A mapping with a tumbling window must have a ParallelizationFactor of 1.")
	case len(s.Filters) > maxFilters:
		return invalid("FilterCriteria can have at most %d filters.", maxFilters)
	}
	filters, err := pump.ParseFilters(s.Filters)
	if err == nil && in.FilterCriteria != nil {
		err = filters.Check() // refuses new patterns that would drop every record
	}
	if err != nil {
		return invalid("Invalid filter pattern definition. Cause: %.500s", err)
	}
	return nil
}

// changesOf is the reverse of apply.
func changesOf(s *pb.MappingSettings) changes {
	c := changes{
		BatchSize:                      new(int64(s.BatchSize)),
		MaximumBatchingWindowInSeconds: new(int64(s.BatchingWindowS)),
		ParallelizationFactor:          new(int64(s.Lanes)),
		MaximumRetryAttempts:           new(int64(s.MaxRetries)),
		MaximumRecordAgeInSeconds:      new(int64(s.MaxAgeS)),
		TumblingWindowInSeconds:        new(int64(s.TumblingWindowS)),
		BisectBatchOnFunctionError:     &s.Bisect,
		FunctionResponseTypes:          []string{},
		DestinationConfig:              &destinationConfig{OnFailure: target{s.OnFailure}},
	}
	if s.ReportsFailures {
		c.FunctionResponseTypes = []string{reportsFailed}
	}
	if len(s.Filters) > 0 {
		c.FilterCriteria = &filterCriteria{}
		for _, pattern := range s.Filters {
			c.FilterCriteria.Filters = append(c.FilterCriteria.Filters, filter{pattern})
		}
	}
	if len(s.Metrics) > 0 {
		c.MetricsConfig = &metricsConfig{s.Metrics}
	}
	return c
}
