package aging

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
	"uuid"

	"shardstream/internal/wait"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const (
	// patience limits the work of a client, and then its cleanup.
	patience  = 2 * time.Minute
	pollPause = 500 * time.Millisecond
)

// client runs one round of an activity, on its own connections. After its first error, its methods do nothing.
type client struct {
	*agingSite
	ctx      context.Context
	name     string // no other round has it
	round    int
	api      proctest.API
	cleanups []func()
	err      error
}

// visit runs work with a new client. The rounds take turns at the gateways, and with HTTP/1.1 and HTTP/2.
func (s *agingSite) visit(ctx context.Context, activity string, round int, work func(*client)) error {
	ctx, endRound := context.WithCancel(ctx)
	defer endRound()
	transport := &http.Transport{DialContext: dialUntil(ctx), TLSClientConfig: s.tls.Clone(), ForceAttemptHTTP2: round%4 < 2}
	c := &client{agingSite: s, name: fmt.Sprintf("%s-%06d", activity, round), round: round, api: s.Via(s.gateways[round%2]).API()}
	c.api.HTTP = &http.Client{Transport: transport}
	run := func(f func()) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		c.ctx, c.err = ctx, nil
		f()
		return c.err
	}
	err := run(func() { work(c) })
	for _, f := range slices.Backward(c.cleanups) {
		err = cmp.Or(err, run(f))
	}
	return err
}

// dialUntil returns a dial function whose connections close when round ends. CloseIdleConnections would miss some
// HTTP/2 connections, which the samples would then count as growth of a gateway.
func dialUntil(round context.Context) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(round, func() { conn.Close() })
		}
		return conn, err
	}
}

// cleanup registers f for the end of the round, unless the round has already failed.
func (c *client) cleanup(f func()) {
	if c.err == nil {
		c.cleanups = append(c.cleanups, f)
	}
}

func (c *client) must(err error) { c.err = cmp.Or(c.err, err) }

func (c *client) expect(ok bool, format string, args ...any) {
	if !ok {
		c.must(fmt.Errorf(format, args...))
	}
}

func (c *client) await(what string, done func() bool) {
	for c.err == nil && !done() {
		c.expect(wait.For(c.ctx, pollPause) == nil, "waited in vain for %s", what)
	}
}

type request struct {
	service, method, path, target, contentType string
	body                                       []byte
}

// open sends a signed request once. The caller must close the answer's body.
func (c *client) open(r request) (*http.Response, error) {
	header := http.Header{
		"Content-Type":          {cmp.Or(r.contentType, "application/json")},
		"Amz-Sdk-Invocation-Id": {uuid.New().String()},
		"Amz-Sdk-Request":       {"attempt=1; max=1"},
	}
	if r.target != "" {
		header.Set("X-Amz-Target", r.target)
	}
	return c.api.Open(c.ctx, r.service, cmp.Or(r.method, http.MethodPost), "/"+r.path, header, r.body)
}

// send returns the body of the answer. It repeats the request while the cluster or the resource is busy.
func (c *client) send(r request) (body []byte) {
	for c.err == nil {
		answer, err := c.open(r)
		if err == nil {
			body, err = io.ReadAll(answer.Body)
			answer.Body.Close()
		}
		busy := true
		if err == nil {
			if answer.StatusCode < 300 {
				return body
			}
			err = fmt.Errorf("%s: %s", answer.Status, body)
			busy = answer.StatusCode >= http.StatusTooManyRequests || bytes.Contains(body, []byte("ResourceInUse"))
		}
		c.expect(busy && wait.For(c.ctx, pollPause) == nil, "%s: %w", r.target+r.path, err)
	}
	return nil
}

func (c *client) call(r request) (answer any) {
	if body := c.send(r); len(body) > 0 {
		c.must(json.Unmarshal(body, &answer))
	}
	return answer
}

// refused expects that work fails with an error code.
func (c *client) refused(code string, work func()) {
	if c.err == nil {
		work()
		err := c.err
		c.err = nil
		c.expect(err != nil && strings.Contains(err.Error(), code), "got the error %v, want %s", err, code)
	}
}

func kinesisRequest(op string, in m) request {
	return request{service: "kinesis", target: "Kinesis_20131202." + op, contentType: "application/x-amz-json-1.1", body: encode(in)}
}

func (c *client) kinesis(op string, in m) any { return c.call(kinesisRequest(op, in)) }

func (c *client) dynamoDB(op string, in m) any {
	return c.call(request{service: "dynamodb", target: "DynamoDB_20120810." + op, contentType: "application/x-amz-json-1.0", body: encode(in)})
}

func (c *client) cloudWatch(op string, in m) {
	target := "GraniteServiceVersion20100801." + op
	c.send(request{service: "monitoring", target: target, contentType: "application/x-amz-json-1.0", body: encode(in)})
}

func (c *client) lambda(method, mapping string, in m) any {
	return c.call(request{service: "lambda", method: method, path: "2015-03-31/event-source-mappings/" + mapping, body: encode(in)})
}

func (c *client) console(method, path string, in m) any {
	return c.call(request{service: "kinesis", method: method, path: "_shardstream/api/" + path, body: encode(in)})
}

// m is a JSON object.
type m = map[string]any

func encode(in m) (body []byte) {
	if in != nil {
		body, _ = json.Marshal(in) // in has only JSON's types
	}
	return body
}

var at, text, list = testkit.At, testkit.Text, testkit.List
