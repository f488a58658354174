package function

import (
	"io"
	"net/http"
	"testing"
)

const emulatorPath = "/2015-03-31/functions/function/invocations"

func TestWebServiceFailsOnlyWithLambdasHeaderOrErrorDocument(t *testing.T) {
	const (
		report   = `{"accepted":9,"skipped":1,"errorType":"validation"}`
		document = `{"errorType":"KeyError","errorMessage":"id","stackTrace":[]}`
	)
	for _, c := range []struct {
		protocol, path string
		status         int
		header, body   string
		want           Outcome
		warning        string
	}{
		{"http", "/events", 200, "", `{"accepted":10}`, Responded, ""},
		{"http", "/events", 200, "", report, Responded, takenForSuccess},
		{"http", "/events", 202, "", "Task timed out, but is queued", Responded, takenForSuccess},
		{"http", "/events", 200, "Error-Type", "", Responded, takenForSuccess},
		{"http", "/events", 200, "X-Amz-Function-Error", "", Failed, ""},
		{"http", "/events", 200, "X-Amz-Function-Error", report, Failed, ""},
		{"http", "/events", 503, "X-Amz-Function-Error", "", Failed, ""},
		{"http", "/events", 200, "", document, Failed, takenForFailure},
		{"http", "/events", 502, "", report, NotReached, ""},
		{"http", emulatorPath, 200, "", report, Failed, takenForFailure},
		{"http", emulatorPath, 200, "X-Amz-Function-Error", "", Failed, ""},
		{"http-status", emulatorPath, 200, "X-Amz-Function-Error", document, Responded, ""},
		{"http-status", "/events", 502, "", document, NotReached, ""},
		{"http-status", "/events", 500, "", "", Failed, ""},
	} {
		f := serve(t, Config{Protocol: c.protocol, URL: c.path}, func(w http.ResponseWriter, _ *http.Request) {
			if c.header != "" {
				w.Header().Set(c.header, "Unhandled")
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		})
		if r := f.Invoke(t.Context(), Call{}); r.Outcome != c.want || r.Warning != c.warning {
			t.Errorf("%+v: got outcome %d and the warning %q", c, r.Outcome, r.Warning)
		}
	}
}

func TestRuntimeErrorWithoutItsHeaderIsAFailure_E1(t *testing.T) {
	for body, want := range map[string]Outcome{
		`{"errorMessage": "", "errorType": "KeyError", "requestId": "1", "stackTrace": []}`: Failed,

		`{"errorType":"Error","errorMessage":"no","code":"ENOENT"}`: Failed,
		`{"errorMessage":"no"}`:                                  Failed,
		` {"errorMessage" : "no", "stackTrace": []}`:             Failed,
		`Task timed out after 3.00 seconds`:                      Failed,
		`"Task timed out"`:                                       Responded,
		`{"errorMessage":"","errorType":null}`:                   Responded,
		`{"errorMessage":"2 were empty","batchItemFailures":[]}`: Responded,
		`{"state":{"errorType":"x"}}`:                            Responded,
		`[{"errorType":"x"}]`:                                    Responded,
	} {
		for _, protocol := range []string{"", "invoke", "http", "rie"} {
			f := serve(t, Config{Protocol: protocol, URL: emulatorPath}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
			check(t, protocol+" "+body, f.Invoke(t.Context(), Call{}), want, "")
		}
	}
}

func TestPossibleEmulatorGetsOneCallAtATime(t *testing.T) {
	for _, c := range []struct {
		config        Config
		version       string
		before, after int
	}{
		{Config{Name: "function"}, "", 1, 1},
		{Config{Name: "function"}, "$LATEST", 1, 16},
		{Config{Name: "function", Concurrency: 4}, "", 4, 4},
		{Config{Name: "function", Protocol: "invoke"}, "", 16, 16},
		{Config{Name: "charge"}, "", 16, 16},
		{Config{Name: "charge", Protocol: "rie"}, "", 1, 1},
	} {
		f := serve(t, c.config, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Amz-Executed-Version", c.version) })
		before := f.Slots()
		if f.Invoke(t.Context(), Call{}); before != c.before || f.Slots() != c.after {
			t.Errorf("%+v: got %d slots, and %d after a call", c, before, f.Slots())
		}
	}
}
