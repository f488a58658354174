package function

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// invoke returns an endpoint for Lambda's operation Invoke. The server stands between the gateway and the
// function, so only a function error that the server reports is a failure.
func (c Config) invoke() *endpoint {
	if c.URL == "aws" {
		c.URL = "https://lambda." + c.Region + ".amazonaws.com"
		if strings.HasPrefix(c.Region, "cn-") {
			c.URL += ".cn"
		}
	}
	return &endpoint{
		url: invocations(c.URL, c.Name), timeout: cmp.Or(c.Timeout, lambdaTimeout), qualifies: true, region: c.Region, keys: c.Keys, broken: NotReached,
		judge: func(a answer) Result {
			switch kind := a.header.Get("X-Amz-Function-Error"); {
			case a.status != http.StatusOK:
				return a.refusal()
			case kind != "":
				return a.failure(clip(kind))
			}
			return a.success()
		},
	}
}

// http returns an endpoint for a server that is the function.
func (c Config) http() *endpoint {
	return &endpoint{url: c.URL, timeout: cmp.Or(c.Timeout, otherTimeout), broken: Failed, judge: func(a answer) Result {
		switch {
		case a.status/100 == 2:
			return a.success()
		case a.status == http.StatusTooManyRequests, a.status == http.StatusBadGateway, a.status == http.StatusServiceUnavailable:
			return a.refusal()
		}
		return a.failure(unhandled)
	}}
}

// rie returns an endpoint for AWS's runtime interface emulator, which reports most errors with status 200.
func (c Config) rie() *endpoint {
	return &endpoint{url: invocations(c.URL, "function"), timeout: cmp.Or(c.Timeout, lambdaTimeout), broken: NotReached, judge: func(a answer) Result {
		var members map[string]json.RawMessage
		_ = json.Unmarshal(a.body, &members) // a function may answer with anything
		switch {
		case a.status != http.StatusOK && a.status != http.StatusBadGateway:
			return a.refusal()
		case a.status == http.StatusBadGateway, members["errorType"] != nil, bytes.HasPrefix(a.body, []byte("Task timed out")):
			return a.failure(unhandled)
		}
		return a.success()
	}}
}

func invocations(server, name string) string {
	return strings.TrimRight(server, "/") + "/2015-03-31/functions/" + name + "/invocations"
}

// unhandled is Lambda's word for all errors of a function.
const unhandled = "Unhandled"

// answer is an HTTP response.
type answer struct {
	status int
	header http.Header
	body   []byte // has more than maxAnswer bytes if it is incomplete
}

func (a answer) version() string {
	return cmp.Or(clip(a.header.Get("X-Amz-Executed-Version")), "$LATEST")
}

func (a answer) success() Result {
	if len(a.body) > maxAnswer {
		r := a.failure(unhandled)
		r.Problem = "the function's answer has more than 6 MiB"
		return r
	}
	return Result{Outcome: Answered, Body: a.body, Status: a.status, Version: a.version()}
}

func (a answer) failure(kind string) Result {
	problem := "the function failed"
	if a.status != http.StatusOK {
		problem += fmt.Sprint(" with status ", a.status)
	}
	return Result{Outcome: Failed, Problem: problem + a.cause(), Status: a.status, Version: a.version(), FunctionError: kind}
}

func (a answer) refusal() Result {
	return Result{Outcome: NotReached, Problem: fmt.Sprint("the function's server answered with status ", a.status, a.cause()), Status: a.status}
}

// cause returns ": " and what the answer says about an error, or "".
func (a answer) cause() string {
	if a.status/100 == 3 {
		return ": calls follow no redirect, so give the function its final URL"
	}
	var e struct{ ErrorType, ErrorMessage, Message string }
	_ = json.Unmarshal(a.body, &e) // the body may be plain text
	code, _, _ := strings.Cut(a.header.Get("X-Amzn-Errortype"), ":")
	if code == "InvalidSignatureException" || code == "SignatureDoesNotMatch" { // AWS's text quotes the session token
		return ": " + code + ": check the role's keys and region, and the gateway's clock"
	}
	message := cmp.Or(e.ErrorMessage, e.Message)
	if message == "" && e.ErrorType == "" && !bytes.HasPrefix(a.body, []byte("<")) { // a page of HTML explains nothing
		message = string(a.body[:min(len(a.body), 2*maxQuote)])
	}
	var cause string
	for _, part := range []string{cmp.Or(e.ErrorType, code), message} {
		if part = clip(part); part != "" {
			cause += ": " + part
		}
	}
	return cause
}
