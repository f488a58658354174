package sdk

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/awsconfig"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

const (
	consoleTimeout   = 15 * time.Second
	maxConsoleAnswer = 64 << 20 // a support bundle's metrics are the largest answer
)

// CallConsole calls the console's API with the client's endpoint, credentials and trusted
// certificates. It sends in as JSON unless in is nil, and decodes the response into out. A *bytes.Buffer gets it as it is.
// The API's refusals are of the type CallError, which wraps a *loss.Error if a loss has stopped the call.
func CallConsole(ctx context.Context, client *kinesis.Client, method, path string, in, out any) error {
	return CallConsoleWithin(ctx, consoleTimeout, client, method, path, in, out)
}

// CallConsoleWithin is like CallConsole with another timeout.
func CallConsoleWithin(ctx context.Context, timeout time.Duration, client *kinesis.Client, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := consoleRequest(ctx, client.Options(), method, path, in)
	if err != nil {
		return err
	}
	response, err := client.Options().HTTPClient.Do(request)
	if err != nil {
		return PlainError(err)
	}
	defer response.Body.Close()
	body := io.LimitReader(response.Body, maxConsoleAnswer)
	if raw, ok := out.(*bytes.Buffer); ok && response.StatusCode == http.StatusOK {
		_, err := raw.ReadFrom(body)
		return err
	}
	answer := json.NewDecoder(body)
	if response.StatusCode == http.StatusOK {
		return answer.Decode(out)
	}
	var failure struct {
		Code, Message string
		Losses        []loss.Loss
	}
	switch {
	case answer.Decode(&failure) != nil || failure.Code == "":
		return fmt.Errorf("the endpoint responds with %s: %w", response.Status, ErrNoConsole)
	case failure.Code == "UnknownRoute":
		return &CallError{Code: failure.Code, Status: response.StatusCode, Err: errors.New("the gateway does not have this feature: upgrade it")}
	case len(failure.Losses) > 0:
		return &CallError{Code: failure.Code, Status: response.StatusCode, Err: printableLosses(failure.Losses)}
	}
	message := text.Printable([]byte(failure.Code + ": " + failure.Message)) // it can quote a mirror's source
	return &CallError{Code: failure.Code, Status: response.StatusCode, Err: ExplainCredentials(errors.New(message), failure.Code)}
}

// printableLosses returns a gateway's refusal as the command's own. A cause can quote a mirror's source.
func printableLosses(losses []loss.Loss) *loss.Error {
	for i, l := range losses {
		losses[i] = loss.Loss{Name: text.Printable([]byte(l.Name)), Cause: text.Printable([]byte(l.Cause))}
	}
	return &loss.Error{Losses: losses}
}

// ErrNoConsole means that the endpoint does not serve the console's API.
var ErrNoConsole = errors.New("check that it is a Shardstream gateway and serves the console")

func consoleRequest(ctx context.Context, o kinesis.Options, method, path string, in any) (r *http.Request, err error) {
	if o.BaseEndpoint == nil {
		return nil, errors.New("AWS does not offer this: give a Shardstream gateway as --endpoint")
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return nil, err
		}
	}
	url := strings.TrimSuffix(*o.BaseEndpoint, "/") + "/_shardstream/api/" + path
	if r, err = http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body)); err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Amz-Sdk-Invocation-Id", rand.Text()) // otherwise equal calls within a second look like replays
	key, err := o.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, err
	}
	return r, awsconfig.Sign(r, body, key, "kinesis", o.Region)
}
