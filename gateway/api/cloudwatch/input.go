package cloudwatch

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"unicode/utf8"

	"shardstream/gateway/kinesis"
)

// These are CloudWatch's limits.
const (
	maxData       = 1000
	maxDimensions = 30
	maxValues     = 150
	maxName       = 255
	maxNumber     = 0x1p360
)

const (
	codeInvalid     = "InvalidParameterValue"
	codeCombination = "InvalidParameterCombination"
	codeMissing     = "MissingParameter"
)

func refuse(code, format string, args ...any) *kinesis.Error {
	return &kinesis.Error{Status: http.StatusBadRequest, Code: code, Message: fmt.Sprintf(format, args...)}
}

// input is the input of PutMetricData.
type input struct {
	Namespace        string
	MetricData       list[datum]
	EntityMetricData []struct{}
}

// datum omits Timestamp and StorageResolution, because Prometheus dates the samples.
type datum struct {
	MetricName, Unit string
	Dimensions       list[dimension]
	Value            *float64
	Values, Counts   list[float64]
	StatisticValues  *statistics
}

type dimension struct{ Name, Value string }

type statistics struct{ SampleCount, Sum, Minimum, Maximum float64 }

// validate refuses what CloudWatch refuses, as far as that matters for the export. Prometheus fails a
// whole scrape because of invalid UTF-8, and a NaN would stay in a sum forever.
func (in *input) validate() *kinesis.Error {
	if failure := checkName("Namespace", in.Namespace); failure != nil {
		return failure
	}
	if len(in.EntityMetricData) > 0 {
		return refuse(codeInvalid, "Shardstream does not accept EntityMetricData. Use MetricData.")
	}
	if len(in.MetricData) == 0 {
		return refuse(codeMissing, "The parameter MetricData is required.")
	}
	for i := range in.MetricData {
		if failure := in.MetricData[i].validate(fmt.Sprint("MetricData.member.", i+1)); failure != nil {
			return failure
		}
	}
	return nil
}

func checkName(parameter, name string) *kinesis.Error {
	if name == "" {
		return refuse(codeMissing, "The parameter %s is required.", parameter)
	}
	if len(name) > maxName || !utf8.ValidString(name) {
		return refuse(codeInvalid, "The parameter %s must be UTF-8 of at most %d bytes.", parameter, maxName)
	}
	return nil
}

func (d *datum) validate(path string) *kinesis.Error {
	values, counts := slices.Clone(d.Values), slices.Clone(d.Counts)
	forms := min(len(d.Values), 1) // how many of Values, Value and StatisticValues it has
	if d.Value != nil {
		values = append(values, *d.Value)
		forms++
	}
	if s := d.StatisticValues; s != nil {
		values = append(values, s.Sum, s.Minimum, s.Maximum)
		counts = append(counts, s.SampleCount)
		forms++
	}
	isInvalid := func(n dimension) bool { return !utf8.ValidString(n.Name) || !utf8.ValidString(n.Value) }
	switch {
	case forms != 1:
		return refuse(codeCombination, "The parameter %s must have exactly one of Value, Values and StatisticValues.", path)
	case len(d.Dimensions) > maxDimensions || len(d.Values) > maxValues:
		return refuse(codeInvalid, "The parameter %s must have at most %d dimensions and %d values.", path, maxDimensions, maxValues)
	case len(d.Counts) > 0 && len(d.Counts) != len(d.Values):
		return refuse(codeInvalid, "The parameters %s.Values and %[1]s.Counts must be of the same size.", path)
	case !inRange(values, -maxNumber) || !inRange(counts, 0):
		return refuse(codeInvalid, "The parameter %s has a number that is NaN or out of range.", path)
	case !utf8.ValidString(d.Unit) || slices.ContainsFunc(d.Dimensions, isInvalid):
		return refuse(codeInvalid, "The parameter %s has text that is not UTF-8.", path)
	}
	return checkName(path+".MetricName", d.MetricName)
}

func inRange(numbers []float64, lowest float64) bool {
	return !slices.ContainsFunc(numbers, func(n float64) bool { return math.IsNaN(n) || n < lowest || n > maxNumber })
}

// summarize returns the statistics of a valid datum.
func (d *datum) summarize() statistics {
	if d.StatisticValues != nil {
		return *d.StatisticValues
	}
	if d.Value != nil {
		return statistics{1, *d.Value, *d.Value, *d.Value}
	}
	s := statistics{Minimum: slices.Min(d.Values), Maximum: slices.Max(d.Values)}
	for i, value := range d.Values {
		count := 1.0
		if len(d.Counts) > 0 {
			count = d.Counts[i]
		}
		s.SampleCount += count
		s.Sum += count * value
	}
	return s
}
