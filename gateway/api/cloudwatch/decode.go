package cloudwatch

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"shardstream/gateway/kinesis"
)

// maxBody limits the bytes of a body, both before and after inflation.
const maxBody = 1 << 20

type protocol int

const (
	query protocol = iota
	json10
	rpcCBOR
)

var cborDecoder, _ = cbor.DecOptions{MaxArrayElements: maxData}.DecMode() // these options are valid

// decode returns the valid input in a body.
func decode(p protocol, compressed bool, body []byte) (*input, *kinesis.Error) {
	var in input
	var err error
	if compressed && len(body) <= maxBody {
		body, err = inflate(body)
	}
	switch {
	case err != nil:
	case len(body) > maxBody:
		return nil, &kinesis.Error{
			Status: http.StatusRequestEntityTooLarge, Code: "RequestEntityTooLarge", Message: "The request is larger than 1 MiB without compression.",
		}
	case p == json10:
		err = json.Unmarshal(body, &in)
	case p == rpcCBOR:
		err = cborDecoder.Unmarshal(body, &in)
	default:
		err = in.decodeForm(string(body))
	}
	if err != nil {
		return nil, refuse(codeInvalid, "The request is malformed: %.200s", kinesis.ExplainJSON(err))
	}
	return &in, in.validate()
}

// inflate returns at most maxBody+1 bytes.
func inflate(body []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxBody+1))
}

// list is a slice that decoders never grow beyond maxData members. A member can need 40 times the
// memory of its encoding.
type list[T any] []T

func (l *list[T]) UnmarshalJSON(b []byte) error {
	var members []ignored
	if err := json.Unmarshal(b, &members); err != nil || len(members) > maxData {
		return fmt.Errorf("expected a list of at most %d members", maxData)
	}
	return json.Unmarshal(b, (*[]T)(l))
}

// ignored accepts any JSON value, and needs no memory.
type ignored struct{}

func (*ignored) UnmarshalJSON([]byte) error { return nil }

// set follows the path "member.N.REST" of a form, and calls f with that member and REST. Some SDKs
// sort their parameters as text, so member 10 can come before member 2.
func (l *list[T]) set(path string, limit int, f func(member *T, rest string) error) error {
	if path == "" {
		return nil // an empty list
	}
	number, rest, _ := strings.Cut(strings.TrimPrefix(path, "member."), ".")
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > limit {
		return fmt.Errorf("expected a member from 1 to %d", limit)
	}
	*l = append(*l, make([]T, max(0, n-len(*l)))...)
	return f(&(*l)[n-1], rest)
}

func (in *input) decodeForm(form string) error {
	for pair := range strings.SplitSeq(form, "&") {
		name, value, _ := strings.Cut(pair, "=")
		path, nameErr := url.QueryUnescape(name)
		value, valueErr := url.QueryUnescape(value)
		if err := cmp.Or(nameErr, valueErr, in.set(path, value)); err != nil {
			return fmt.Errorf("%.80q: %w", name, err)
		}
	}
	return nil
}

func (in *input) set(path, value string) error {
	switch name, rest, _ := strings.Cut(path, "."); {
	case name == "Action" && value != putMetricData:
		return errors.New("expected " + putMetricData)
	case name == "Namespace":
		in.Namespace = value
	case name == "EntityMetricData" && rest != "":
		in.EntityMetricData = make([]struct{}, 1)
	case name == "MetricData":
		return in.MetricData.set(rest, maxData, func(d *datum, rest string) error { return d.set(rest, value) })
	}
	return nil
}

func (d *datum) set(path, value string) error {
	number := func(n *float64, _ string) (err error) {
		if *n, err = strconv.ParseFloat(value, 64); err != nil {
			return errors.New("expected a number")
		}
		return nil
	}
	switch name, rest, _ := strings.Cut(path, "."); name {
	case "MetricName":
		d.MetricName = value
	case "Unit":
		d.Unit = value
	case "Value":
		d.Value = new(float64)
		return number(d.Value, "")
	case "Values":
		return d.Values.set(rest, maxValues, number)
	case "Counts":
		return d.Counts.set(rest, maxValues, number)
	case "StatisticValues":
		s := cmp.Or(d.StatisticValues, &statistics{})
		d.StatisticValues = s
		members := map[string]*float64{"SampleCount": &s.SampleCount, "Sum": &s.Sum, "Minimum": &s.Minimum, "Maximum": &s.Maximum}
		if n := members[rest]; n != nil {
			return number(n, "")
		}
	case "Dimensions":
		return d.Dimensions.set(rest, maxDimensions, func(n *dimension, member string) error {
			switch member {
			case "Name":
				n.Name = value
			case "Value":
				n.Value = value
			}
			return nil
		})
	}
	return nil
}
