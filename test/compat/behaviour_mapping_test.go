package compat

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"shardstream/test/harness/form"
)

// scriptedCalls is the number of calls that get a function's response. With one retry, a record then arrives once
// after a success, twice after a failure, and three times if the response uses up no retry.
const scriptedCalls = 2

// A scriptedFunction tries either a filter or a response.
type scriptedFunction struct {
	handler
	kind, protocol, path string
	filter               string
	status               int
	header, body         string
}

func (f *scriptedFunction) received() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.got)
}

func (f *scriptedFunction) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.handler.ServeHTTP(w, r)
	if got := f.received(); f.status == 0 || len(got) > scriptedCalls || slices.Contains(got, lastRecord) {
		return
	}
	if name, value, ok := strings.Cut(f.header, ": "); ok {
		w.Header().Set(name, value)
	}
	w.WriteHeader(f.status)
	_, _ = io.WriteString(w, f.body)
}

func (tr *trial) functions() (all []*scriptedFunction) {
	const (
		emulator = "/2015-03-31/functions/function/invocations"
		report   = `{"accepted":9,"skipped":1,"errorType":"validation"}`
		document = `{"errorType":"KeyError","errorMessage":"id","stackTrace":[]}`
		extended = `{"errorType":"Error","errorMessage":"the database is down","code":"ECONNREFUSED"}`
		timeout  = "Task timed out after 3.00 seconds"
	)
	respond := func(kind, protocol, path string, status int, header, body string) {
		all = append(all, &scriptedFunction{kind: kind, protocol: protocol, path: path, status: status, header: header, body: body})
	}
	filter := func(kind, pattern string) {
		all = append(all, &scriptedFunction{kind: kind, protocol: "invoke", filter: pattern})
	}
	for _, status := range []int{200, 502} {
		respond("http: a response that mentions an error", "http", "/events", status, "", report)
		respond("http: a response that mentions an error", "http", "/events", status, "Error-Type: none", "")
		respond("http: a Lambda error document", "http", "/events", status, "", document)
		respond("http: X-Amz-Function-Error", "http", "/events", status, "X-Amz-Function-Error: Unhandled", extended)
	}
	for _, body := range []string{report, document, timeout} {
		respond("http: an error from the emulator's path", "http", emulator, 200, "", body)
		respond("invoke: an error without Invoke's headers", "invoke", "", 200, "", body)
		respond("rie: an error", "rie", "", 200, "", body)
		respond("invoke: a header decides", "invoke", "", 200, tr.pick("X-Amz-Executed-Version: 1", "X-Amz-Function-Error: Unhandled"), body)
	}
	for _, protocol := range []string{"http", "invoke", "rie"} {
		for _, status := range []int{200, 202, 400, 429, 500, 502, 503} {
			body := tr.pick("", "ok", "null", `{"errors":[]}`, `{"errorMessage":"2 were empty","accepted":8}`, `[{"errorType":"x"}]`)
			respond(protocol+": an ordinary response", protocol, "", status, "", body)
		}
	}
	filter("filter: a nested field, on keys with dots", `{"data":{"log":{"level":["error"]}}}`)
	filter("filter: plain text", `{"data":[{"prefix":"ERROR"}]}`)
	for range form.Size(10, 40) {
		filter("filter: a pattern", `{"data":`+tr.pattern()+tr.pick("", `,"partitionKey":[{"prefix":"eu"}]`)+"}")
	}
	return all
}

// serveFunctions starts the functions, and names them f0, f1 and so on in the site's roles file.
func (tr *trial) serveFunctions() []*scriptedFunction {
	functions := tr.functions()
	file := "roles:\n  - arn: arn:aws:iam::000000000000:role/shop\n    functions:\n"
	for i, f := range functions {
		server := httptest.NewServer(f)
		tr.t.Cleanup(server.Close)
		file += fmt.Sprintf("      - {name: f%d, url: %q, protocol: %s}\n", i, server.URL+f.path, f.protocol)
	}
	tr.writeFile("roles.yaml", file)
	return functions
}

// runMappings observes what each function gets up to the last record of its stream.
func (tr *trial) runMappings(functions []*scriptedFunction) {
	tr.fillStream("single", "first")
	for i, f := range functions {
		source := []string{"single", "--batch-size", "1", "--retries", "1"}
		if f.filter != "" {
			source = []string{"documents", "--filter", f.filter, "--filter", `{"partitionKey":["` + lastRecord + `"]}`}
		}
		tr.run(tr.t, append([]string{"mapping", "create", "--from", "trim-horizon", fmt.Sprint("f", i)}, source...)...)
	}
	for _, f := range functions {
		input := f.filter
		if input == "" {
			input = fmt.Sprintf("status %d, header %q, body %q", f.status, f.header, f.body)
		}
		tr.await(tr.t, func() error {
			if got := f.received(); !slices.Contains(got, lastRecord) {
				return fmt.Errorf("%s: %s: the function has only %q", f.kind, input, got)
			}
			return nil
		})
		tr.note(f.kind, input, f.received()...)
	}
}

// pauseAlias names a function of which only an alias has a mapping.
func (tr *trial) pauseAlias() {
	tr.run(tr.t, "mapping", "create", "charge:live", "single")
	tr.seen = append(tr.seen, tr.execute("mapping: a function of which only an alias has a mapping", "", "mapping", "pause", "charge"))
}
