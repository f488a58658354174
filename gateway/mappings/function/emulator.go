package function

import (
	"bytes"
	"encoding/json"
	"net/http"
	"sync/atomic"
)

// This file recognises AWS's runtime interface emulator, which is part of Lambda's container images. It sets
// none of Invoke's headers, reports most errors with status 200, and crashes if two calls overlap.

// emulatorName is the only function that the emulator serves.
const emulatorName = "function"

// followsInvoke reports whether the server sets Invoke's headers, so that a missing X-Amz-Function-Error means success.
func (a answer) followsInvoke() bool { return a.header.Get("X-Amz-Executed-Version") != "" }

// hasRuntimeError reports whether the answer is what a runtime writes for an error, a crash or a timeout.
func (a answer) hasRuntimeError() bool {
	// The emulator sets Error-Type only with AWS_LAMBDA_MAX_CONCURRENCY.
	if a.header.Get("Error-Type") != "" || bytes.HasPrefix(a.body, []byte("Task timed out")) {
		return true
	}
	var members map[string]json.RawMessage
	if !bytes.Contains(a.body, []byte(`"error`)) || json.Unmarshal(a.body, &members) != nil {
		return false
	}
	hasText := func(name string) bool { return len(members[name]) > len(`""`) && members[name][0] == '"' }
	for name := range members {
		switch name {
		case "errorType", "errorMessage", "stackTrace", "trace", "cause", "causes", "requestId":
		default: // a handler's own response may have an errorMessage
			return hasText("errorType")
		}
	}
	return hasText("errorType") || hasText("errorMessage")
}

// lacksPath reports whether the answer is that of the emulator to another name than emulatorName.
func (a answer) lacksPath() bool {
	return a.status == http.StatusNotFound && bytes.HasPrefix(a.body, []byte("404 page not found"))
}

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
