package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// An operator's certificate can't read records, and a function's error can quote one.
func TestOperatorSeesNoFunctionText_I31(t *testing.T) {
	t.Parallel()
	const mark = "salary-of-4711"
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, mark, http.StatusInternalServerError)
	}))
	defer function.Close()
	a := newAuthority(t)
	a.run(t, "issue", "broker", "node-1")
	a.run(t, "issue", "gateway", "gateway")
	a.run(t, "issue", "operator", "operator")
	flags := append([]string{"--certs", a.copy(t, "gateway"), "--function", "f=http+" + function.URL}, patientGateway...)
	c := startClusterOf(t, 1, []string{"--certs", a.copy(t, "node-1")}, flags...)
	c.createStream(t, stream, 1)
	run := func(args ...string) string {
		out, errs, code := proctest.Command(program, strings.NewReader(mark), args...)
		if code != 0 {
			t.Fatalf("%v: status %d: %s", args, code, errs)
		}
		return out
	}
	run("put", stream, "--endpoint", c.endpoint)
	run("mapping", "create", "f", "--stream", stream, "--from", "trim-horizon", "--endpoint", c.endpoint)
	proctest.Eventually(t, func() error {
		if out := run("mapping", "list", "--json", "--endpoint", c.endpoint); !strings.Contains(out, mark) {
			return fmt.Errorf("a reader does not see the error: %s", out)
		}
		return nil
	})
	out := run("consumers", "list", "--json", "--broker", c.Addresses(), "--certs", a.copy(t, "operator"))
	if strings.Contains(out, mark) || !strings.Contains(out, "failing") {
		t.Errorf("the operator must see the failure, but not its text: %s", out)
	}
}
