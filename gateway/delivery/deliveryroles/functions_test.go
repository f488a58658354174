package deliveryroles

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/foreign"
	pb "shardstream/proto/shardstream/v1"
)

const (
	billing   = "arn:aws:iam::000000000000:role/billing"
	functions = `roles:
  - {arn: "` + lake + `", endpoint: "file:///buckets", buckets: [lake]}
  - arn: ` + billing + `
    functions:
      - {name: charge, url: "http://charge:9100", protocol: invoke, timeout: 30s, concurrency: 4}
      - {name: refund, url: "localhost:9100"}
`
)

func TestRoleWithOnlyFunctions(t *testing.T) {
	s, err := Parse(t.Context(), []byte(functions), "")
	if err != nil {
		t.Fatal(err)
	}
	if f := s.Function("charge"); f.Role != billing || f.Concurrency != 4 || s.Function("refund").Concurrency != 16 || s.Function("other") != nil {
		t.Errorf("got %+v", f)
	}
	if _, err := s.FunctionBucket("charge", "lake"); err == nil {
		t.Error("a function has the bucket of another role")
	}
	if _, err := s.Role(&pb.ChannelSettings{RoleArn: billing, DeadLetters: &pb.ChannelBucket{Name: "lake"}}); err == nil {
		t.Error("a channel has a bucket in a role without buckets")
	}
}

func TestMistakesInFunctions(t *testing.T) {
	previous, err := Parse(t.Context(), []byte(functions), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		old, new, want string
		isMissing      bool
	}{
		{"name: charge, ", "", "role 2: function 1: name is missing", true},
		{`url: "http://charge:9100", `, "", "url is missing", true},
		{"protocol: invoke", "protocol: ~", "protocol has no value", true},
		{"concurrency: 4", "concurrency: ~", "concurrency has no value", true},
		{`"http://charge:9100"`, "aws", "needs keys in the role", true},
		{"protocol: invoke", "protocol: kinesis", "stream is missing", true},
		{"protocol: invoke", "stream: orders", "need protocol: kinesis", true},
		{"protocol: invoke", "protocol: kinesis, stream: a/b", "a stream's name", false},
		{"name: charge", "name: refund", "function 2: the function refund occurs twice", false},
		{"name: charge", "name: a/b", "the name must", false},
		{"http://charge", "http://a:hush@charge", "the URL must", false},
		{"http://charge:9100", "http://charge:99999", "port must", false},
		{"charge:9100", "charge:9100/?token=hush", "the URL must", false},
		{"protocol: invoke", "protocol: grpc", "the protocol must", false},
		{"protocol: invoke", "protocol: rie", "one call at a time", false},
		{"timeout: 30s", "timeout: 30", "timeout must", false},
		{"timeout: 30s", "timeout: -1s", "timeout must", false},
		{"concurrency: 4", "concurrency: 0", "concurrency must", false},
		{"concurrency: 4", "jobs: 4", "jobs is not a known field", false},
	} {
		text := []byte(strings.Replace(functions, c.old, c.new, 1))
		if _, err := Parse(t.Context(), text, ""); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("with %q: got %v, want %q", c.new, err, c.want)
		}
		if s, err := previous.Next(t.Context(), text); (err == nil) != c.isMissing || c.isMissing && (s.Function("charge") != nil || s.Function("refund") == nil) {
			t.Errorf("after a change to %q: got %+v, %v", c.new, s, err)
		}
	}
}

func TestFunctionsOfTheFlag(t *testing.T) {
	flag := []string{"own=9100"}
	dev, _ := Directory(t.TempDir()).WithFunctions(flag, 0)
	if _, err := dev.FunctionBucket("own", "failures"); err != nil || dev.Function("own").Role != "" {
		t.Errorf("with default buckets: %v", err)
	}
	s, _ := Parse(t.Context(), []byte(functions), "")
	s, _ = s.WithFunctions(flag, 0)
	if _, err := s.FunctionBucket("own", "lake"); err == nil {
		t.Error("a function without a role has the bucket of a role")
	}
	if _, err := s.Next(t.Context(), []byte(strings.Replace(functions, "refund", "own", 1))); err == nil {
		t.Error("the file has replaced a function of the flag")
	}
	if s, _ = s.Next(t.Context(), []byte(roles)); s.Function("own") == nil || s.Function("charge") != nil {
		t.Errorf("after a change: %v", s.functions)
	}
	for pair, want := range map[string]string{"own": "want NAME=URL", "=9100": "the name must", "a=": "the URL must", "a=aws": "needs a role with keys", "own=9101": "twice"} {
		if _, err := s.WithFunctions([]string{pair}, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", pair, err, want)
		}
	}
}

func TestFunctionHasTheKeysAndBucketsOfItsRole(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.Header.Get("Authorization"))) }))
	defer server.Close()
	s, err := Parse(t.Context(), []byte(strings.Replace(roles, "buckets", `region: eu-west-1, functions: [{name: f, url: "`+server.URL+`"}], buckets`, 1)), "")
	if err != nil {
		t.Fatal(err)
	}
	if got := string(s.Function("f").Invoke(t.Context(), function.Call{}).Body); !strings.Contains(got, "Credential=a/") || !strings.Contains(got, "/eu-west-1/lambda/") {
		t.Errorf("the signature is %q", got)
	}
	for name, allowed := range map[string]bool{"team-a": true, "other": false} {
		if _, err := s.FunctionBucket("f", name); (err == nil) != allowed {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestForwardingIsOrderedByDefault(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		http.Error(w, fmt.Sprint("records=", strings.Count(string(body), "PartitionKey")), http.StatusBadRequest)
	}))
	defer server.Close()
	for member, want := range map[string]string{"": "records=1", "ordered: ~": "records=1", "ordered: false": "records=2"} {
		s, err := Parse(t.Context(), fmt.Appendf(nil, "%s      - {name: up, protocol: Kinesis, url: %q, stream: orders, %s}", functions, server.URL, member), "")
		if err != nil {
			t.Fatal(err)
		}
		r := s.Function("up").Invoke(t.Context(), function.Call{Records: []function.Record{{PartitionKey: "k"}, {PartitionKey: "k"}}})
		if got := foreign.Reveal(r.Err()); !s.Function("up").Forwards || !strings.HasSuffix(got, want) {
			t.Errorf("%q: got %q, want %q", member, got, want)
		}
	}
}

func TestFlagChoosesAProtocol(t *testing.T) {
	valid := map[string]int{"rie+http://a:1": 1, "RIE+9000": 1, "http+https://a/b+c": 16, "http://a/rie+b": 16, "localhost:9000": 16}
	for url, slots := range valid {
		if s, err := new(Set).WithFunctions([]string{"f=" + url}, 0); err != nil || s.Function("f").Slots() != slots {
			t.Errorf("%s: want %d slots; error %v", url, slots, err)
		}
	}
	for url, want := range map[string]string{"rei+9000": "the protocol must", "rie+": "the URL must", "kinesis+9000": "--delivery-roles"} {
		if _, err := new(Set).WithFunctions([]string{"f=" + url}, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}
