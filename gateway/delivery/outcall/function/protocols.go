package function

import (
	"cmp"
	"net/http"

	"shardstream/gateway/delivery/outcall"
)

// This file has one endpoint for each protocol in which a function can be called. They differ in how a response shows a
// failure.

const functionServer = "the function's server"

// These warnings are for responses whose status contradicts their content.
const (
	takenForFailure = "a 2xx response reports a Lambda error, so the batch fails; " +
		"if the status alone should decide, use the protocol http-status"
	takenForSuccess = "a 2xx response mentions an error, but the batch counts as handled; " +
		"to fail a batch, respond with status 500; the protocol http-status ends this warning"
)

// invoke returns an endpoint for Lambda's operation Invoke. The server stands between the gateway and the
// function, so only a function error is a failure. A server without Invoke's headers reports it in the body.
func (c Config) invoke() *endpoint {
	return &endpoint{
		url: c.invocations(c.Name), timeout: cmp.Or(c.Timeout, lambdaTimeout), qualifies: true,
		service: "lambda", region: c.Region, keys: c.Keys, broken: NotReached,
		judge: func(a answer) Result {
			switch kind := a.header.Get("X-Amz-Function-Error"); {
			case a.status == http.StatusBadGateway && a.hasRuntimeError():
				return a.failure(unhandled)
			case a.status != http.StatusOK:
				return a.refusal(functionServer)
			case kind != "":
				return a.failure(cmp.Or(errorKinds.FindString(kind), unhandled))
			case !a.followsInvoke() && a.hasRuntimeError():
				r := a.failure(unhandled)
				r.Warning = takenForFailure
				return r
			}
			return a.success()
		},
	}
}

// http returns an endpoint for a server that is the function. The status decides, unless the response reports a Lambda error.
func (c Config) http() *endpoint {
	reportsError := answer.isErrorDocument
	if invokePath.MatchString(c.URL) {
		reportsError = answer.hasRuntimeError
	}
	e := c.httpStatus()
	e.judge = func(a answer) Result {
		isOK := a.status/100 == 2
		r := judgeByStatus(a)
		switch {
		case a.hasFunctionError(), a.status == http.StatusBadGateway && reportsError(a):
			r = a.failure(unhandled)
		case isOK && reportsError(a):
			r = a.failure(unhandled)
			r.Warning = takenForFailure
		case isOK && a.hasRuntimeError():
			r.Warning = takenForSuccess
		}
		return r
	}
	return e
}

// httpStatus is like http, but never looks for an error in the headers or the body.
func (c Config) httpStatus() *endpoint {
	return &endpoint{url: c.URL, timeout: cmp.Or(c.Timeout, otherTimeout), broken: Failed, judge: judgeByStatus}
}

func judgeByStatus(a answer) Result {
	switch {
	case a.status/100 == 2:
		return a.success()
	case a.status == http.StatusTooManyRequests, a.status == http.StatusBadGateway, a.status == http.StatusServiceUnavailable:
		return a.refusal(functionServer)
	}
	return a.failure(unhandled)
}

// rie returns an endpoint for AWS's runtime interface emulator, which reports most errors with status 200.
func (c Config) rie() *endpoint {
	url := c.invocations(emulatorName)
	return &endpoint{url: url, timeout: cmp.Or(c.Timeout, lambdaTimeout), broken: NotReached, judge: func(a answer) Result {
		switch {
		case a.status != http.StatusOK && a.status != http.StatusBadGateway:
			return a.refusal(functionServer)
		case a.status == http.StatusBadGateway, a.hasRuntimeError():
			return a.failure(unhandled)
		}
		return a.success()
	}}
}

func (c Config) invocations(name string) string {
	return outcall.Server(c.URL, "lambda", c.Region) + "/2015-03-31/functions/" + name + "/invocations"
}
