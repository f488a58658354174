// Package sdk is the command line's client of the Kinesis API: it puts and tails records, and works with streams, queues,
// channels, mappings and mirrors. It uses the AWS SDK, so it works with any Kinesis endpoint. Records with the same partition
// key keep their order, and every error is one line.
//
// An endpoint is AWS or a Shardstream gateway. A gateway offers two extensions: request headers that make it add fields to a
// Kinesis response (see callExtended), and the console's API, a JSON API below /_shardstream/api/ (see CallConsole).
//
// A stored record can contain several user records: the parts of an aggregate of the Kinesis Producer Library (KPL), or several
// JSON values. A trim deletes a stream's oldest records before their retention ends. A standby is a consumer of a mirror that
// does nothing until the mirror is promoted.
package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
)

// dummyKey is the access key ID and the secret of a client that has no credentials.
const dummyKey = "shardstream"

// Target holds a client's endpoint and the source of its access key.
type Target struct {
	Endpoint string // a URL, or "" for AWS
	Region   string
	Profile  string    // in AWS's files; its key overrides that of the environment
	Advice   string    // ends the error if the client can't connect
	Warnings io.Writer // may be nil
}

// Connect returns an SDK client. With a URL, the client signs with dummy credentials if none are
// configured. It retries calls until their context ends, so that a pipeline survives a broker's
// failover or restart.
func Connect(ctx context.Context, t Target) (*kinesis.Client, error) {
	own := t.Endpoint != ""
	options := []func(*config.LoadOptions) error{
		config.WithRegion(t.Region),
		// Calls return their errors. The SDK would also log harmless events, such as
		// a connection that it could not reuse.
		config.WithLogger(logging.Nop{}),
		// This is for STS. Its failures must reach the user, so it gets only a few attempts.
		config.WithRetryer(newRetryer),
	}
	if own {
		// Without credentials, the SDK would otherwise wait for EC2's metadata service,
		// even on machines outside AWS.
		options = append(options, config.WithEC2IMDSClientEnableState(imds.ClientDisabled))
	}
	ofProfile, err := profileOptions(t.Profile)
	if err != nil {
		return nil, err
	}
	cfg, err := LoadConfig(ctx, append(options, ofProfile...)...)
	if err != nil {
		return nil, err
	}
	if own {
		if _, err := cfg.Credentials.Retrieve(ctx); err != nil {
			// The SDK asks EC2's metadata service (IMDS) last. So an error that names it only means that no key is configured,
			// which is normal for a gateway without authentication.
			switch {
			case strings.Contains(err.Error(), "IMDS"):
			case t.Profile != "":
				return nil, fmt.Errorf("profile %s: %w", t.Profile, err)
			case t.Warnings != nil:
				fmt.Fprintf(t.Warnings, "warning: cannot get credentials, so only a gateway without --auth will accept this command: %v\n", PlainError(err))
			}
			cfg.Credentials = credentials.NewStaticCredentialsProvider(dummyKey, dummyKey, "")
		}
	}
	return kinesis.NewFromConfig(cfg, func(o *kinesis.Options) {
		if own {
			o.BaseEndpoint = aws.String(t.Endpoint)
		}
		o.HTTPClient = &adviser{HTTPClient: o.HTTPClient, advice: t.Advice}
		o.Retryer = retry.AddWithMaxAttempts(newRetryer(), 0) // here 0 means no limit
	}), nil
}

func newRetryer() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxBackoff, o.RateLimiter = 2*time.Second, ratelimit.None
		o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(stopAtExpiredKey)}, o.Retryables...)
	})
}

// stopAtExpiredKey keeps the SDK from retrying a call with an expired key. The SDK renews renewable credentials before they
// expire, so a retry would only use the same key again.
func stopAtExpiredKey(err error) aws.Ternary {
	if refusal, ok := errors.AsType[smithy.APIError](err); ok && refusal.ErrorCode() == "ExpiredTokenException" {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

// lacksCredentials reports whether a call's last attempt was not sent, because its credentials could not be
// renewed. The SDK has no type for that error, and does not retry a refusal by STS.
func lacksCredentials(err error) bool {
	return err != nil && strings.Contains(err.Error(), "get identity: ")
}

// adviser is an HTTP client that names the fixes for connections that it can't open.
type adviser struct {
	kinesis.HTTPClient
	advice    string
	responded atomic.Bool // if set, the scheme and the CA are correct
}

func (a *adviser) Do(r *http.Request) (*http.Response, error) {
	response, err := a.HTTPClient.Do(r)
	switch network, _ := errors.AsType[*net.OpError](err); {
	case err == nil:
		a.responded.Store(true)
	case IsUnreachable(err):
		err = &advisedError{err, strings.TrimSuffix(fmt.Sprintf("can't reach the endpoint: %v; %s", network, a.advice), "; ")}
	case !a.responded.Load():
		err = ExplainConnection(err, r.URL)
	}
	return response, err
}

// IsUnreachable reports whether a call failed because it could not connect.
func IsUnreachable(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial"
}

// FewAttempts limits the retries of a call, so that the user soon hears of a wrong or unreachable
// endpoint.
func FewAttempts(o *kinesis.Options) { o.RetryMaxAttempts = 3 }

// ErrorCode returns the AWS error code in err, "" if there is none.
func ErrorCode(err error) string {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return api.ErrorCode()
	}
	return ""
}

// Permanent reports whether an AWS error code means that a retry would fail too.
func Permanent(code string) bool {
	switch code {
	case "ResourceNotFoundException", "InvalidArgumentException", "ValidationException", "AccessDeniedException",
		"UnrecognizedClientException", "InvalidSignatureException", "MissingAuthenticationTokenException":
		return true
	}
	return false
}

// codedError is the AWS error of a call or of one record, on one line.
type codedError struct{ code, message string }

func (e codedError) Error() string { return e.code + ": " + e.message }

// PlainError reduces an SDK error to one line: the AWS code and message, or the network's
// error.
func PlainError(err error) error {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return ExplainCredentials(codedError{api.ErrorCode(), api.ErrorMessage()}, api.ErrorCode())
	}
	if advised, ok := errors.AsType[*advisedError](err); ok {
		return advised
	}
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return fmt.Errorf("can't reach the endpoint: %w", network)
	}
	if op, ok := errors.AsType[*smithy.OperationError](err); ok {
		return op.Err
	}
	return err
}
