package function

import (
	"io"
	"net/http"
	"testing"
)

func TestRuntimeErrorWithoutItsHeaderIsAFailure_E1(t *testing.T) {
	for body, want := range map[string]Outcome{
		`{"errorMessage": "", "errorType": "KeyError", "requestId": "1", "stackTrace": []}`: Failed,

		`{"errorType":"Error","errorMessage":"no","code":"ENOENT"}`: Failed,
		`{"errorMessage":"no"}`:                                  Failed,
		` {"errorMessage" : "no", "stackTrace": []}`:             Failed,
		`Task timed out after 3.00 seconds`:                      Failed,
		`"Task timed out"`:                                       Answered,
		`{"errorMessage":"","errorType":null}`:                   Answered,
		`{"errorMessage":"2 were empty","batchItemFailures":[]}`: Answered,
		`{"state":{"errorType":"x"}}`:                            Answered,
		`[{"errorType":"x"}]`:                                    Answered,
	} {
		for _, protocol := range []string{"", "invoke", "http", "rie"} {
			f := serve(t, Config{Protocol: protocol}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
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
