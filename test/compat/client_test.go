package compat

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"shardstream/test/harness/testkit"
)

// The tests keep answers as plain JSON, because an SDK would drop the members that it does not know.

// m is a JSON object.
type m = map[string]any

// The prefixes of X-Amz-Target.
const (
	kinesis    = "Kinesis_20131202."
	dynamoDB   = "DynamoDB_20120810."
	cloudWatch = "GraniteServiceVersion20100801."
)

var services = map[string]struct{ name, contentType string }{
	kinesis:    {"kinesis", "application/x-amz-json-1.1"},
	dynamoDB:   {"dynamodb", "application/x-amz-json-1.0"},
	cloudWatch: {"monitoring", "application/x-amz-json-1.0"},
}

func arnOf(stream string) string { return "arn:aws:kinesis:us-east-1:000000000000:stream/" + stream }

// request is an HTTP request. It is signed if it has an access key.
type request struct {
	method, url, body string
	header            map[string]string
	key, service      string
}

// open sends a request. The caller must close the answer's body.
func (s *installation) open(t *testing.T, r request) (*http.Response, error) {
	out, err := r.build(t)
	if err != nil {
		return nil, err
	}
	return s.HTTP.Do(out)
}

func (r request) build(t *testing.T) (*http.Request, error) {
	out, err := http.NewRequestWithContext(t.Context(), r.method, r.url, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for name, value := range r.header {
		out.Header.Set(name, value)
	}
	if r.key != "" {
		hash := r.header["X-Amz-Content-Sha256"]
		if hash == "" {
			hash = fmt.Sprintf("%x", sha256.Sum256([]byte(r.body)))
		}
		key := aws.Credentials{AccessKeyID: r.key, SecretAccessKey: secret}
		if err := v4.NewSigner().SignHTTP(t.Context(), key, out, hash, r.service, "us-east-1", time.Now()); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// send sends a request, and returns the answer's status and body.
func (s *installation) send(t *testing.T, r request) (int, []byte) {
	t.Helper()
	answer, err := s.open(t, r)
	must(t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	must(t, err)
	return answer.StatusCode, body
}

// operation returns the request for a target, such as kinesis+"PutRecord".
func (s *installation) operation(key, target string, in m) request {
	service := services[target[:strings.Index(target, ".")+1]]
	body, _ := json.Marshal(in) // in has only JSON's types
	return request{
		method: http.MethodPost, url: s.Endpoint() + "/", body: string(body), key: key, service: service.name,
		header: map[string]string{"X-Amz-Target": target, "Content-Type": service.contentType},
	}
}

// callerIdentity returns the administrator's request for GetCallerIdentity of STS.
func (s *installation) callerIdentity() request {
	return request{
		method: http.MethodPost, url: s.Endpoint() + "/", body: "Action=GetCallerIdentity&Version=2011-06-15", key: admin, service: "sts",
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
	}
}

// try calls an operation with an access key. It returns the answer, and "ok" or the error's code.
func (s *installation) try(t *testing.T, key, target string, in m) (answer any, code string) {
	t.Helper()
	status, body := s.send(t, s.operation(key, target, in))
	if len(body) > 0 {
		answer = decode(t, body)
	}
	if status == http.StatusOK {
		return answer, "ok"
	}
	code = text(answer, "__type")
	return answer, code[strings.Index(code, "#")+1:]
}

// call calls an operation as the administrator. The call must succeed.
func (s *installation) call(t *testing.T, target string, in m) any {
	t.Helper()
	answer, code := s.try(t, admin, target, in)
	if code != "ok" {
		t.Fatalf("%s: %v", target, answer)
	}
	return answer
}

// callIdempotent is like call, but retries a change of the lease store whose outcome is unknown, as an SDK does. The gateway
// leaves that retry to its client, and a busy machine can delay the store's leader enough to need it.
func (s *installation) callIdempotent(t *testing.T, target string, in m) {
	t.Helper()
	s.await(t, func() error {
		response, code := s.try(t, admin, target, in)
		if code == "InternalServerError" && strings.Contains(text(response, "message"), "may have taken effect") {
			return fmt.Errorf("%s: %v", target, response)
		}
		if code != "ok" {
			t.Fatalf("%s: %v", target, response)
		}
		return nil
	})
}

// change calls an operation on a stream, and waits until the stream is ACTIVE.
func (s *installation) change(t *testing.T, op, stream string, in m) {
	t.Helper()
	if in["StreamARN"] == nil {
		in["StreamName"] = stream
	}
	s.call(t, kinesis+op, in)
	s.awaitActive(t, "StreamDescriptionSummary.StreamStatus", kinesis+"DescribeStreamSummary", m{"StreamName": stream})
}

// awaitActive repeats a call until the answer has ACTIVE at a path.
func (s *installation) awaitActive(t *testing.T, path, target string, in m) {
	t.Helper()
	s.await(t, func() error {
		if answer := s.call(t, target, in); text(answer, path) != "ACTIVE" {
			return fmt.Errorf("%s: %v", target, answer)
		}
		return nil
	})
}

// iterator returns the input of GetShardIterator for the start of a shard.
func iterator(stream, shard string) m {
	return m{"StreamName": stream, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
}

// records returns all records of a stream, shard by shard. Each has the added member ShardId.
func (s *installation) records(t *testing.T, stream string) []any {
	t.Helper()
	all := []any{}
	for _, shard := range list(s.call(t, kinesis+"ListShards", m{"StreamName": stream}), "Shards") {
		id := text(shard, "ShardId")
		for next := text(s.call(t, kinesis+"GetShardIterator", iterator(stream, id)), "ShardIterator"); next != ""; {
			got := s.call(t, kinesis+"GetRecords", m{"ShardIterator": next})
			for _, r := range list(got, "Records") {
				r.(m)["ShardId"] = id
				all = append(all, r)
			}
			if next = text(got, "NextShardIterator"); len(list(got, "Records")) == 0 && text(got, "MillisBehindLatest") == "0" {
				break
			}
		}
	}
	return all
}

// dataOf returns the decoded data of records.
func dataOf(t *testing.T, records []any) (data []string) {
	t.Helper()
	for _, r := range records {
		decoded, err := base64.StdEncoding.DecodeString(text(r, "Data"))
		must(t, err)
		data = append(data, string(decoded))
	}
	return data
}

// decode returns the first JSON value of a text. Numbers keep their digits.
func decode(t *testing.T, text []byte) (v any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %.300q", err, text)
	}
	return v
}

var at, text, list = testkit.At, testkit.Text, testkit.List
