package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/stream"
)

// orderedPutsHeader asks a gateway for its guarantees, and confirms them in the response. See gateway/kinesis/ordered.go.
const orderedPutsHeader = "Shardstream-Ordered-Puts"

// repeatWithin is how long after its first unclear attempt a call may be retried. Brokers deduplicate a retry only within
// stream.RepeatWindow. The margin of 20 seconds covers the time that an attempt spends in the gateway.
const repeatWithin = stream.RepeatWindow - 20*time.Second

const (
	throttled      = "ProvisionedThroughputExceededException"
	maxPutResponse = 4 << 20 // bytes

	// minimalResponse is how a gateway says that it has stored all records.
	minimalResponse = `{"FailedRecordCount":0,"Records":[]}`
)

var errRepeatsExpired = errors.New("the endpoint no longer deduplicates the call")

// guarantees holds what an endpoint has promised for puts. AWS promises nothing.
type guarantees struct {
	// deduplicates means that a call which is retried with the same invocation id and body is stored once. Once set, it stays
	// set: a later response without the header comes from a proxy, or from another gateway in front of the same brokers.
	deduplicates atomic.Bool
	// keepsOrder means that a shard stores a record only if it stores the call's earlier records for that shard. A successful
	// response without the header clears it.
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

// An outcome is what put knows about a record. The order of the values matters: doubtAll raises notStored to inDoubt, but never
// lowers stored.
type outcome uint8

const (
	notStored outcome = iota
	inDoubt           // the record may be stored, so no other call may send it
	stored
)

// A putCall is one call of the SDK, whose attempts share an invocation id and a body. It is the call's HTTP client and its
// retryer, so that it sees each attempt and decides about the next. It sets the outcomes of its records:
//   - An attempt that could not connect, or whose status is from 400 to 499, has stored nothing, and changes no outcome.
//   - After a lost response or a status of 500 or above, all records that are not known to be stored are in doubt.
//   - A response with status 200 has a result for each record: see settle.
//
// While a record is in doubt, the call is retried only if the endpoint deduplicates it, and only for repeatWithin. A new call
// would have a new invocation id, and could store the record twice.
type putCall struct {
	aws.Retryer
	next       kinesis.HTTPClient
	guarantees *guarantees
	records    []*queued
	isSingle   bool          // the call is PutRecord
	timeout    time.Duration // of one attempt

	attempts   int
	doubtSince time.Time // when the first attempt began that left a record in doubt
	isUnclear  bool      // the last attempt has left a record in doubt
	refusal    error     // why the last response has not stored a record
}

// send makes the call. body is the request of PutRecords in CBOR, or nil to let the SDK encode the records.
func (c *putCall) send(ctx context.Context, p *Put, body []byte, o *outage) (err error) {
	intercept := func(options *kinesis.Options) {
		c.Retryer, c.next = options.Retryer, options.HTTPClient
		options.Retryer, options.HTTPClient = c, c
	}
	options := []func(*kinesis.Options){c.guarantees.ask, intercept, o.observe}
	name, arn := p.address()
	in := &kinesis.PutRecordsInput{StreamName: name, StreamARN: arn, Records: []types.PutRecordsRequestEntry{}}
	switch {
	case c.isSingle:
		r := c.records[0]
		_, err = p.Client.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: name, StreamARN: arn, Data: r.Data, PartitionKey: &r.Key}, options...)
		return err
	case body != nil:
		options = append(options, withCBOR(body))
	default:
		for _, r := range c.records {
			entry := types.PutRecordsRequestEntry{Data: r.Data}
			if r.Data == nil { // the SDK rejects nil
				entry.Data = []byte{}
			}
			if r.Key != "" {
				entry.PartitionKey = &r.Key
			}
			in.Records = append(in.Records, entry)
		}
	}
	_, err = p.Client.PutRecords(ctx, in, options...)
	return err
}

// Do makes an attempt. It decodes a successful response itself, and gives the SDK an empty JSON object instead.
func (c *putCall) Do(r *http.Request) (*http.Response, error) {
	began := time.Now()
	deadline := began.Add(c.timeout)
	if c.hasDoubt() {
		if c.hasExpired() {
			return nil, errRepeatsExpired
		}
		deadline = c.doubtSince.Add(repeatWithin)
	}
	ctx, cancel := context.WithDeadline(r.Context(), deadline)
	defer cancel()
	// connecting is true while the transport waits for a connection. An error in that phase leaves no record in doubt.
	var connecting atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connecting.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connecting.Store(false) },
	})
	c.attempts++
	r.Header.Set("Prefer", "return=minimal")
	response, body, err := c.exchange(r.WithContext(ctx))
	switch {
	case err != nil && connecting.Load(): // nothing was sent
	case err != nil, response.StatusCode >= http.StatusInternalServerError:
		c.doubtAll()
	case response.StatusCode == http.StatusOK:
		err = c.settle(response, body)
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
	body, err := io.ReadAll(io.LimitReader(response.Body, maxPutResponse))
	if err == nil {
		body, err = asJSON(response, body)
	}
	return response, body, err
}

// settle applies the results of a response with status 200. It returns an error if they leave a record in doubt, so that the SDK
// asks IsErrorRetryable about another attempt.
//
// A record that an earlier attempt has stored stays stored. Throttling and KMS errors mean that the record is not stored, so the
// lane sends it in a new call. Other errors leave the record in doubt, unless they are temporary and the endpoint does not
// deduplicate. The lane then sends the record again, as AWS advises, and warns of a possible duplicate.
func (c *putCall) settle(response *http.Response, body []byte) (doubt error) {
	c.refusal = nil
	allAreStored := response.Header.Get(orderedPutsHeader) == "true" && string(body) == minimalResponse
	if c.isSingle || allAreStored {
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
		return errors.New("the response does not have a result for each record")
	}
	for i, result := range out.Records {
		switch record := c.records[i]; {
		case result.ErrorCode == "", record.outcome == stored:
			record.outcome = stored
		case result.ErrorCode == throttled, strings.HasPrefix(result.ErrorCode, "KMS"):
			record.outcome, c.refusal = notStored, codedError{result.ErrorCode, result.ErrorMessage}
		case !c.guarantees.deduplicates.Load() && !Permanent(result.ErrorCode): // AWS tells producers to send the record again
			record.outcome, record.hasFailed, c.refusal = notStored, true, codedError{result.ErrorCode, result.ErrorMessage}
		default:
			record.outcome, c.isUnclear = inDoubt, true
			doubt = &smithy.GenericAPIError{Code: result.ErrorCode, Message: result.ErrorMessage}
		}
	}
	return doubt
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
	return isUnclear || isOutage(c.Retryer, err)
}
