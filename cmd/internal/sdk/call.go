package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/internal/wait"
)

const (
	callTimeout       = 35 * time.Second // longer than a queue's long poll
	transitionTimeout = 10 * time.Minute
	transitionPoll    = 200 * time.Millisecond

	maxDescriptionBytes = 64 << 20
)

// A CallError is the failure of a call to an endpoint.
type CallError struct {
	Code   string // AWS's error code; "" if the endpoint did not answer
	Status int    // HTTP's; only for calls of the console's API
	Err    error
}

func (e *CallError) Error() string { return e.Err.Error() }
func (e *CallError) Unwrap() error { return e.Err }

// CallCode returns the Code of a CallError, or "".
func CallCode(err error) string {
	if e, ok := errors.AsType[*CallError](err); ok {
		return e.Code
	}
	return ""
}

// An Operation is a method of the SDK's client.
type Operation[In, Out any] = func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error)

// Call runs an operation of the SDK with a deadline and few attempts.
func Call[In, Out any](ctx context.Context, operation Operation[In, Out], in *In, options ...func(*kinesis.Options)) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := operation(ctx, in, append(options, FewAttempts)...)
	if err != nil {
		return nil, &CallError{Code: ErrorCode(err), Err: PlainError(err)}
	}
	return out, nil
}

// callExtended is like Call, but sets a header with which Shardstream adds fields to its response. The SDK does not know
// those fields, so callExtended also decodes the response into fields.
func callExtended[In, Out any](ctx context.Context, operation Operation[In, Out], in *In, header, value string, fields any) (*Out, error) {
	recorder := &bodyRecorder{}
	record := func(o *kinesis.Options) { recorder.next, o.HTTPClient = o.HTTPClient, recorder }
	out, err := Call(ctx, operation, in, kinesis.WithAPIOptions(smithyhttp.SetHeaderValue(header, value)), record)
	if err != nil {
		return nil, err
	}
	return out, json.Unmarshal(recorder.body, fields)
}

// standbyHeader marks a new consumer as a standby, and asks for ShardstreamMirror in a stream's description.
const standbyHeader = "Shardstream-Standby"

// markStandby returns an API option that sets standbyHeader if standby is true.
func markStandby(standby bool) func(*middleware.Stack) error {
	if !standby {
		return func(*middleware.Stack) error { return nil }
	}
	return smithyhttp.SetHeaderValue(standbyHeader, "true")
}

// Await calls check until it reports that it is done, or fails. state begins the error after transitionTimeout, as in "the queue
// is still CREATING".
func Await(ctx context.Context, state string, check func() (done bool, err error)) error {
	for began := time.Now(); time.Since(began) < transitionTimeout; {
		if done, err := check(); done || err != nil {
			return err
		}
		if err := wait.For(ctx, transitionPoll); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s after %v", state, transitionTimeout)
}

// awaitGone calls describe until it no longer finds its resource.
func awaitGone(ctx context.Context, kind string, describe func(context.Context) error) error {
	if err := Await(ctx, "the "+kind+" is still DELETING", func() (bool, error) { return false, describe(ctx) }); CallCode(err) != notFound {
		return err
	}
	return nil
}

// bodyRecorder is an HTTP client that keeps the body of the last response.
type bodyRecorder struct {
	next kinesis.HTTPClient
	body []byte
}

func (r *bodyRecorder) Do(request *http.Request) (*http.Response, error) {
	response, err := r.next.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	r.body, err = io.ReadAll(io.LimitReader(response.Body, maxDescriptionBytes))
	response.Body = io.NopCloser(bytes.NewReader(r.body))
	return response, err
}
