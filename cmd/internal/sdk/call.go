package sdk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/internal/wait"
)

const (
	callTimeout       = 35 * time.Second // longer than a queue's long poll
	transitionTimeout = 10 * time.Minute
	transitionPoll    = 200 * time.Millisecond

	maxDescriptionBytes = 64 << 20
)

// CallError is the error of a call.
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

// Call runs an operation of the SDK with a deadline and few attempts.
func Call[In, Out any](ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := operation(ctx, in, FewAttempts)
	if err != nil {
		return nil, &CallError{Code: ErrorCode(err), Err: PlainError(err)}
	}
	return out, nil
}

// CallExtended is like Call, but sets a header with which Shardstream adds a member to its answer. It
// also returns the answer's body, because the SDK does not know that member.
func CallExtended[In, Out any](ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In, header string) (*Out, []byte, error) {
	return callWithHeader(ctx, operation, in, header, "true")
}

func callWithHeader[In, Out any](
	ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In, header, value string,
) (*Out, []byte, error) {
	recorder := &bodyRecorder{}
	out, err := Call(ctx, func(ctx context.Context, in *In, options ...func(*kinesis.Options)) (*Out, error) {
		return operation(ctx, in, append(options, kinesis.WithAPIOptions(smithyhttp.SetHeaderValue(header, value)),
			func(o *kinesis.Options) { recorder.next, o.HTTPClient = o.HTTPClient, recorder })...)
	}, in)
	return out, recorder.body, err
}

// Await calls check until it is done or fails. state names the state that must end.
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
