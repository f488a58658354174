package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/segmentio/asm/base64"

	"shardstream/internal/jsonscan"
	"shardstream/stream"
)

// orderedPutsHeader asks a gateway for its guarantees, and confirms them in the response. See gateway/kinesis/ordered.go.
const orderedPutsHeader = "Shardstream-Ordered-Puts"

// repeatWithin is how long a call in doubt may be repeated. The margin covers the time that an attempt spends in the gateway.
const repeatWithin = stream.RepeatWindow - 20*time.Second

const (
	throttled      = "ProvisionedThroughputExceededException"
	maxPutResponse = 4 << 20 // bytes
)

var errRepeatsExpired = errors.New("the endpoint no longer deduplicates the call")

// guarantees holds what an endpoint has promised for puts. AWS promises nothing.
type guarantees struct {
	// deduplicates means that a call can be repeated under its invocation id. It stays set, because a response without the
	// header comes from a proxy or from a gateway in front of the same brokers.
	deduplicates atomic.Bool
	// keepsOrder means that a shard stores a record only if it stores the call's earlier records for it.
	keepsOrder atomic.Bool
}

// ask is an option that asks for the guarantees with a call.
func (g *guarantees) ask(o *kinesis.Options) {
	next := o.HTTPClient
	o.HTTPClient = smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
		r.Header.Set(orderedPutsHeader, "true")
		response, err := next.Do(r)
		switch {
		case err != nil:
		case response.Header.Get(orderedPutsHeader) == "true":
			g.deduplicates.Store(true)
			g.keepsOrder.Store(true)
		case response.StatusCode == http.StatusOK:
			g.keepsOrder.Store(false)
		}
		return response, err
	})
}

// An outcome is what put knows about a record.
type outcome uint8

const (
	notStored outcome = iota
	inDoubt           // the record may be stored, so no other call may send it
	stored
)

// A putCall is one call of the SDK, whose attempts share an invocation id and a body. It is the call's HTTP client and
// its retryer, so that it sees each attempt and decides about the next. It sets the outcomes of its records.
//
// An attempt that leaves a record in doubt is repeated only if the endpoint deduplicates the call.
type putCall struct {
	aws.Retryer
	next       kinesis.HTTPClient
	guarantees *guarantees
	records    []*queued
	isSingle   bool          // the call is PutRecord
	response   *bytes.Buffer // holds the body of the last response

	attempts   int
	doubtSince time.Time // when the first attempt began that left a record in doubt
	isUnclear  bool      // the last attempt has left a record in doubt
	refusal    error     // why the last response has not stored a record
}

// send makes the call. body is the request of PutRecords, or nil to send the only record with PutRecord.
func (c *putCall) send(ctx context.Context, p *Put, body []byte, o *outage) (err error) {
	name, arn := p.address()
	intercept := func(options *kinesis.Options) {
		c.Retryer, c.next = options.Retryer, options.HTTPClient
		options.Retryer, options.HTTPClient = c, c
	}
	c.isSingle = body == nil
	if c.isSingle {
		in := &kinesis.PutRecordInput{StreamName: name, StreamARN: arn, Data: c.records[0].Data, PartitionKey: &c.records[0].Key}
		_, err = p.Client.PutRecord(ctx, in, c.guarantees.ask, intercept, o.observe)
		return err
	}
	in := &kinesis.PutRecordsInput{StreamName: name, StreamARN: arn, Records: []types.PutRecordsRequestEntry{}}
	_, err = p.Client.PutRecords(ctx, in, c.guarantees.ask, intercept, o.observe, withBody(body))
	return err
}

// appendPutRecords appends the request of PutRecords. The SDK's own encoding of the records, and its decoding of their
// results, would take most of put's CPU time.
func appendPutRecords(b []byte, p *Put, records []*queued) []byte {
	if name, _ := p.address(); name != nil {
		b = append(b, `{"StreamName":`...)
	} else {
		b = append(b, `{"StreamARN":`...)
	}
	b = append(jsonscan.AppendString(b, p.Stream), `,"Records":[`...)
	for i, r := range records {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendBase64(append(b, `{"Data":"`...), r.Data), '"')
		if r.Key != "" {
			b = jsonscan.AppendString(append(b, `,"PartitionKey":`...), r.Key)
		}
		b = append(b, '}')
	}
	return append(b, "]}"...)
}

func appendBase64(b, data []byte) []byte {
	size := base64.StdEncoding.EncodedLen(len(data))
	b = slices.Grow(b, size)[:len(b)+size]
	base64.StdEncoding.Encode(b[len(b)-size:], data)
	return b
}

// withBody returns an option that replaces the body of a call, before the SDK signs it.
func withBody(body []byte) func(*kinesis.Options) {
	replace := func(ctx context.Context, in middleware.SerializeInput, next middleware.SerializeHandler) (middleware.SerializeOutput, middleware.Metadata, error) {
		request, err := in.Request.(*smithyhttp.Request).SetStream(bytes.NewReader(body))
		if err != nil {
			return middleware.SerializeOutput{}, middleware.Metadata{}, err
		}
		request.ContentLength, in.Request = int64(len(body)), request
		return next.HandleSerialize(ctx, in)
	}
	return kinesis.WithAPIOptions(func(stack *middleware.Stack) error {
		return stack.Serialize.Add(middleware.SerializeMiddlewareFunc("EncodedRecords", replace), middleware.After)
	})
}

// Do makes an attempt. It consumes a successful response, and gives the SDK an empty one.
func (c *putCall) Do(r *http.Request) (*http.Response, error) {
	ctx, began := r.Context(), time.Now()
	if c.hasDoubt() {
		if c.hasExpired() {
			return nil, errRepeatsExpired
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.doubtSince.Add(repeatWithin))
		defer cancel()
	}
	var connecting atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connecting.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connecting.Store(false) },
	})
	c.attempts++
	response, body, err := c.exchange(r.WithContext(ctx))
	switch {
	case err != nil && connecting.Load(): // nothing was sent
	case err != nil, response.StatusCode >= http.StatusInternalServerError:
		c.doubtAll()
	case response.StatusCode == http.StatusOK:
		err = c.settle(r, body)
		body = []byte("{}")
	}
	if c.doubtSince.IsZero() && c.hasDoubt() {
		c.doubtSince = began
	}
	if err != nil {
		return nil, err
	}
	response.Body, response.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return response, nil
}

func (c *putCall) exchange(r *http.Request) (*http.Response, []byte, error) {
	response, err := c.next.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	c.response.Reset()
	_, err = c.response.ReadFrom(io.LimitReader(response.Body, maxPutResponse))
	return response, c.response.Bytes(), err
}

// settle applies the results of a response with status 200. It fails if they leave a record in doubt.
func (c *putCall) settle(r *http.Request, body []byte) (doubt error) {
	c.refusal = nil
	if c.isSingle || hasNoFailure(body, len(c.records)) {
		for _, record := range c.records {
			record.outcome = stored
		}
		return nil
	}
	var out struct {
		Records []struct{ ErrorCode, ErrorMessage string }
	}
	if err := json.Unmarshal(body, &out); err != nil || len(out.Records) != len(c.records) {
		c.doubtAll()
		return fmt.Errorf("the response of %s does not have a result for each record", r.URL.Host)
	}
	for i, result := range out.Records {
		switch record := c.records[i]; {
		case result.ErrorCode == "", record.outcome == stored:
			record.outcome = stored
		case result.ErrorCode == throttled, strings.HasPrefix(result.ErrorCode, "KMS"):
			record.outcome, c.refusal = notStored, codedError{result.ErrorCode, result.ErrorMessage}
		default:
			record.outcome, c.isUnclear = inDoubt, true
			doubt = &smithy.GenericAPIError{Code: result.ErrorCode, Message: result.ErrorMessage}
		}
	}
	return doubt
}

// hasNoFailure reports whether a response plainly says that all records are stored. It is far cheaper than decoding.
func hasNoFailure(body []byte, records int) bool {
	return bytes.Contains(body[:min(len(body), 64)], []byte(`"FailedRecordCount":0,`)) && bytes.Count(body, []byte("}")) == records+1
}

func (c *putCall) doubtAll() {
	c.isUnclear = true
	for _, r := range c.records {
		r.outcome = max(r.outcome, inDoubt)
	}
}

func (c *putCall) hasDoubt() bool {
	return slices.ContainsFunc(c.records, func(r *queued) bool { return r.outcome == inDoubt })
}

// hasExpired reports whether the brokers may have forgotten an attempt. It also consults the wall clock, because the
// monotonic clock stops while a machine sleeps.
func (c *putCall) hasExpired() bool {
	return !c.doubtSince.IsZero() && max(time.Since(c.doubtSince), time.Since(c.doubtSince.Round(0))) >= repeatWithin
}

// IsErrorRetryable reports whether the SDK should make another attempt.
func (c *putCall) IsErrorRetryable(err error) bool {
	isUnclear := c.isUnclear
	c.isUnclear = false
	if _, isCanceled := errors.AsType[*smithy.CanceledError](err); isCanceled {
		return false
	}
	if c.hasDoubt() && (!c.guarantees.deduplicates.Load() || c.hasExpired()) {
		return false
	}
	return isUnclear || lacksCredentials(err) || c.Retryer.IsErrorRetryable(err)
}
