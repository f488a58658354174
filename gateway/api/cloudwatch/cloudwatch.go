// Package cloudwatch accepts CloudWatch's PutMetricData, which the KCL sends, and exports the data to
// Prometheus. Each gateway keeps only what it has received itself, in bounded memory.
package cloudwatch

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/api/awsquery"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/internal/membudget"
)

const (
	putMetricData = "PutMetricData"

	service      = "monitoring"
	version      = "2010-08-01"
	targetPrefix = "GraniteServiceVersion20100801."
	pathPrefix   = "/service/GraniteServiceVersion20100801/operation/"

	// maxDecoders limits how many calls decode at once, because a body of 1 KiB can inflate to maxBody.
	maxDecoders = 2
)

// API returns the service, and the collector of the data that it receives. now measures durations.
func API(now func() time.Time) (*operation.API, prometheus.Collector) {
	s := &server{newCollector(now), membudget.New(maxDecoders)}
	return &operation.API{
		Prefix: "cloudwatch:", Service: service, Operations: map[string]operation.Class{putMetricData: operation.Data},
		Serves: serves, Operation: operationOf, Serve: s.serve, Reply: reply,
	}, s.collector
}

func protocolOf(r *transport.Request) protocol {
	switch {
	case strings.HasPrefix(r.Path, pathPrefix):
		return rpcCBOR
	case strings.HasPrefix(r.Header.Get("X-Amz-Target"), targetPrefix):
		return json10
	}
	return query
}

// serves reports whether a request is for CloudWatch. A compressed form counts too, because its Version can't be read yet.
func serves(r *transport.Request) bool {
	if protocolOf(r) != query || awsquery.IsFor(r, service, version) {
		return true
	}
	return awsquery.IsForm(r) && isCompressed(r)
}

func isCompressed(r *transport.Request) bool {
	return strings.EqualFold(r.Header.Get("Content-Encoding"), "gzip")
}

func operationOf(r *transport.Request) string {
	switch p := protocolOf(r); {
	case p == rpcCBOR:
		return strings.TrimPrefix(r.Path, pathPrefix)
	case p == json10:
		return strings.TrimPrefix(r.Header.Get("X-Amz-Target"), targetPrefix)
	case isCompressed(r):
		// SDKs compress no other operation. The decoder checks the action after authentication.
		return putMetricData
	}
	return awsquery.Peek(r, "Action")
}

type server struct {
	collector *collector
	decoders  *membudget.Budget
}

func (s *server) serve(c *operation.Call) *kinesis.Error {
	if operationOf(c.Request) != putMetricData {
		return awsquery.InvalidAction("Shardstream serves only PutMetricData of CloudWatch. Read the data with Prometheus from the gateways' /metrics.")
	}
	share := s.decoders.For(c.Owner)
	if share.Acquire(c.Context(), 1) != nil {
		return transport.Busy()
	}
	defer share.Release(1)
	p, compressed := protocolOf(c.Request), isCompressed(c.Request)
	body := c.Body
	if p == query && !compressed {
		body = awsquery.Form(c.Request)
	}
	in, failure := decode(p, compressed, body)
	if failure != nil {
		return failure
	}
	if failure := c.AuthorizeLeases("namespace", in.Namespace); failure != nil {
		return failure
	}
	s.collector.add(c.Owner, in, c.Clock.NowMs())
	return nil
}

// shapes has the names by which SDKs choose an exception's class in JSON and CBOR.
var shapes = map[string]string{
	codeInvalid:     "com.amazonaws.cloudwatch#InvalidParameterValueException",
	codeCombination: "com.amazonaws.cloudwatch#InvalidParameterCombinationException",
	codeMissing:     "com.amazonaws.cloudwatch#MissingRequiredParameterException",
}

// reply encodes the response in the request's protocol.
func reply(c *operation.Call, failure *kinesis.Error) transport.Reply {
	format := kinesis.JSON
	answer := transport.Reply{Status: http.StatusOK, ContentType: "application/x-amz-json-1.0", Body: []byte("{}")}
	switch protocolOf(c.Request) {
	case query:
		return awsquery.Reply(c.Request, "http://monitoring.amazonaws.com/doc/"+version+"/", putMetricData, failure)
	case rpcCBOR:
		format = kinesis.CBOR
		answer.ContentType = "application/cbor"
		answer.Body = []byte{0xbf, 0xff} // an empty map
		answer.Fields = []transport.Field{{Name: "Smithy-Protocol", Value: "rpc-v2-cbor"}}
	}
	if failure != nil {
		status, code, fault := awsquery.Translate(failure)
		shape := kinesis.Error{Code: cmp.Or(shapes[code], failure.Code), Message: failure.Message}
		answer.Status, answer.Body = status, shape.AppendBody(nil, format)
		answer.Fields = append(answer.Fields, transport.Field{Name: "X-Amzn-Query-Error", Value: code + ";" + fault})
	}
	return answer
}
