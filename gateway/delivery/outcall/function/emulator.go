package function

import (
	"bytes"
	"encoding/json"
	"net/http"
	"regexp"
	"sync/atomic"
)

// This file recognises AWS's runtime interface emulator, which is part of Lambda's container images. It sets
// none of Invoke's headers, reports most errors with status 200, and crashes if two calls overlap.

// emulatorName is the only function that the emulator serves.
const emulatorName = "function"

// invokePath matches the URL of the emulator, and of other servers for Lambda's Invoke.
var invokePath = regexp.MustCompile(`/2015-03-31/functions/[^/]+/invocations/?$`)

// followsInvoke reports whether the server sets Invoke's headers, so that a missing X-Amz-Function-Error means success.
func (a answer) followsInvoke() bool { return a.header.Get("X-Amz-Executed-Version") != "" }

// hasRuntimeError reports whether the answer is what a runtime writes for an error, a crash or a timeout.
func (a answer) hasRuntimeError() bool {
	// The emulator sets Error-Type only with AWS_LAMBDA_MAX_CONCURRENCY.
	if a.header.Get("Error-Type") != "" || bytes.HasPrefix(a.body, []byte("Task timed out")) {
		return true
	}
	fields := a.errorFields()
	return hasText(fields["errorType"]) || a.isErrorDocument() // a handler's own response may have an errorMessage
}

// hasFunctionError reports whether the response has Lambda's explicit signal of a failure.
func (a answer) hasFunctionError() bool { return a.header.Get("X-Amz-Function-Error") != "" }

// isErrorDocument reports whether the body is a Lambda error document and nothing else.
func (a answer) isErrorDocument() bool {
	fields := a.errorFields()
	for name := range fields {
		switch name {
		case "errorType", "errorMessage", "stackTrace", "trace", "cause", "causes", "requestId":
		default:
			return false
		}
	}
	return hasText(fields["errorType"]) || hasText(fields["errorMessage"])
}

// errorFields returns the fields of a body that is a JSON object and may describe an error, or nil.
func (a answer) errorFields() (fields map[string]json.RawMessage) {
	if !bytes.Contains(a.body, []byte(`"error`)) || json.Unmarshal(a.body, &fields) != nil {
		return nil
	}
	return fields
}

func hasText(value json.RawMessage) bool { return len(value) > len(`""`) && value[0] == '"' }

// watchForEmulator returns a function that reports whether the endpoint may be the emulator.
func (e *endpoint) watchForEmulator() func() bool {
	var ruledOut atomic.Bool
	judge := e.judge
	e.judge = func(a answer) Result {
		if a.status == http.StatusOK {
			ruledOut.Store(a.followsInvoke())
		}
		return judge(a)
	}
	return func() bool { return !ruledOut.Load() }
}
