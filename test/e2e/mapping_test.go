package e2e

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

const (
	mappingsPath = "/2015-03-31/event-source-mappings"
	streamARNs   = "arn:aws:kinesis:us-east-1:000000000000:stream/"
)

// lambda calls Lambda's API with an access key whose secret is "s".
type lambda struct {
	t             *testing.T
	endpoint, key string
}

// call returns the status, the error code and the body, separated by spaces. fields are pairs of header names and values.
func (l lambda) call(method, path, body string, fields ...string) string {
	l.t.Helper()
	r, _ := http.NewRequestWithContext(l.t.Context(), method, l.endpoint+path, strings.NewReader(body))
	for pair := range slices.Chunk(fields, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	r.Header.Set("X-Test-Call", fmt.Sprint(time.Now().UnixNano())) // equal calls would look like replays
	sum := sha256.Sum256([]byte(body))
	_ = v4.NewSigner().SignHTTP(r.Context(), aws.Credentials{AccessKeyID: l.key, SecretAccessKey: "s"}, r, hex.EncodeToString(sum[:]), "lambda", "us-east-1", time.Now())
	answer, err := http.DefaultClient.Do(r)
	must(l.t, err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return fmt.Sprint(answer.StatusCode, " ", answer.Header.Get("X-Amzn-ErrorType"), " ", string(text))
}

// expect requires each part in an answer. A part that begins with ! must be absent.
func (l lambda) expect(answer string, parts ...string) string {
	l.t.Helper()
	for _, part := range parts {
		if strings.Contains(answer, strings.TrimPrefix(part, "!")) == (part[0] == '!') {
			l.t.Errorf("key %s: want %s in %s", l.key, part, answer)
		}
	}
	return answer
}

// create asks for a mapping of the function f on the stream orders. Members in more replace others.
func (l lambda) create(more string) string {
	l.t.Helper()
	return l.call("POST", mappingsPath+"/", `{"FunctionName":"f","EventSourceArn":"`+streamARNs+`orders","StartingPosition":"LATEST"`+more+`}`)
}

func uuidOf(answer string) string {
	_, rest, _ := strings.Cut(answer, `"UUID":"`)
	return rest[:min(36, len(rest))]
}

func failuresTo(arn string) string {
	return `,"DestinationConfig":{"OnFailure":{"Destination":"` + arn + `"}}`
}

func TestMappingAPI(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--stream", "orders", "--stream", "failed", "--function", "f=http://127.0.0.1:1", "--function", "g=http://127.0.0.1:1", "--transition-delay", "0s")
	l := lambda{t, n.endpoint, "dev"}
	const invalid, validation = "400 InvalidParameterValueException", "400 ValidationException"
	for more, want := range map[string][]string{
		`,"EventSourceArn":""`: {invalid, `{"Type":"User","message":"Unrecognized event source."}`},
		`,"EventSourceArn":"arn:aws:sqs:us-east-1:000000000000:q"`:  {invalid, "Unrecognized event source"},
		`,"EventSourceArn":"` + streamARNs + `x"`:                   {invalid, "Stream not found: " + streamARNs + "x"},
		`,"EventSourceArn":"` + streamARNs + `orders/consumer/c:1"`: {invalid, "Stream not found"},
		`,"FunctionName":"h"`:                                                  {invalid, "Function does not exist"},
		`,"FunctionName":"111111111111:function:f"`:                            {invalid, "Function does not exist"},
		`,"FunctionName":"http://127.0.0.1:1"`:                                 {validation, "'functionName'"},
		`,"StartingPosition":null`:                                             {invalid, "Value null at 'startingPosition'"},
		`,"StartingPosition":"NOW"`:                                            {validation, "[LATEST, AT_TIMESTAMP, TRIM_HORIZON]"},
		`,"StartingPosition":"AT_TIMESTAMP"`:                                   {invalid, "StartingPositionTimestamp"},
		`,"StartingPosition":"AT_TIMESTAMP","StartingPositionTimestamp":1e300`: {invalid, "in the past"},
		`,"BatchSize":0,"ParallelizationFactor":11`:                            {validation, "2 validation errors", "Value '0' at 'batchSize'", "less than or equal to 10"},
		`,"BatchSize":"5"`:                                                     {"400 InvalidRequestContentException", "BatchSize"},
		`,`:                                                                    {"400 InvalidRequestContentException"},
		`,"MaximumRecordAgeInSeconds":59`:                                      {invalid, "at least 60"},
		`,"TumblingWindowInSeconds":5,"ParallelizationFactor":2`:               {invalid, "tumbling"},
		`,"Topics":["a"]`:                                                      {invalid, "Unsupported Topics"},
		`,"Tags":{"aws:a":""}`:                                                 {invalid, "tag"},
		`,"DestinationConfig":{"OnSuccess":{"Destination":"x"}}`:               {invalid, "Unsupported DestinationConfig parameter"},
		`,"FilterCriteria":{"Filters":[{"Pattern":"x"}]}`:                      {invalid, "Invalid filter pattern definition.", `{\"data\":`},
		`,"FilterCriteria":{"Filters":[{"Pattern":"{\"a\":[1]}"}]}`:            {invalid, "Invalid filter pattern definition.", "partitionKey"},
		failuresTo("http://127.0.0.1:1"):                                       {invalid, "must be the ARN"},
		failuresTo("arn:aws:sqs:us-east-1:000000000000:orders"):                {invalid, "its own stream"},
		failuresTo("arn:aws:sns:us-east-1:000000000000:x"):                     {invalid, "Create that stream first"},
	} {
		l.expect(l.create(more), want...)
	}
	l.expect(l.call("GET", "/2015-03-31/functions/f", ""), "404 ", "stores no functions")
	l.expect(l.call("GET", mappingsPath, "", "Origin", "https://example.org"), "403 ")
	l.expect(l.call("GET", mappingsPath, "{}", "X-Amz-Target", "Kinesis_20131202.ListStreams", "Content-Type", "application/x-amz-json-1.1"), "403 ")
	l.expect(l.call("GET", mappingsPath, ""), `200  {"EventSourceMappings":[]}`)

	id := uuidOf(l.expect(l.create(`,"Tags":{"a":"1"},"KMSKeyArn":""`), "202 ", `"State":"Creating"`, `"LastProcessingResult":"No records processed"`, `"BatchSize":100,`,
		`"MaximumRetryAttempts":-1,`, `"FunctionResponseTypes":[],"DestinationConfig":{"OnFailure":{}}}`, `"FunctionArn":"arn:aws:lambda:us-east-1:000000000000:function:f"`))
	one, tags := mappingsPath+"/"+id, "/2017-03-31/tags/"+url.QueryEscape("arn:aws:lambda:us-east-1:000000000000:event-source-mapping:"+id)
	l.expect(l.create(""), "409 ResourceConflictException", "with UUID "+id)
	l.expect(l.call("GET", one, ""), `"State":"Enabled"`)
	filters := `"FilterCriteria":{"Filters":[{"Pattern":"{\"data\":{\"a\":[1]}}"}]}`
	l.expect(l.call("PUT", one, `{"BatchSize":7,`+filters+failuresTo("arn:aws:sqs:us-east-1:000000000000:failed")+`}`), "202 ", `"State":"Updating"`, filters)
	l.expect(l.call("PUT", one, `{"Enabled":false,"FilterCriteria":{}}`), `"State":"Disabling"`, `"BatchSize":7,`, "!Filter", ":failed")
	l.expect(l.call("PUT", one, `{"StartingPosition":"LATEST"}`), invalid)
	l.expect(l.call("PUT", one, `{"FunctionName":"g:live"`+failuresTo("")+`}`), "function:g:live", "!:failed")
	l.expect(l.call("GET", one, ""), `"State":"Disabled"`)

	l.expect(l.call("POST", tags, `{"Tags":{"b":"2","c":"3"}}`), "204 ")
	l.expect(l.call("DELETE", tags+"?tagKeys=a&tagKeys=c", ""), "204 ")
	l.expect(l.call("GET", tags, ""), `{"Tags":{"b":"2"}}`)

	ids := []string{id, uuidOf(l.create(""))}
	l.expect(l.call("GET", mappingsPath+"?FunctionName=g&EventSourceArn="+url.QueryEscape(streamARNs+"orders"), ""), ids[0], "!"+ids[1])
	l.expect(l.call("GET", mappingsPath+"?EventSourceArn="+url.QueryEscape(streamARNs+"failed"), ""), "!UUID")
	slices.Sort(ids)
	l.expect(l.call("GET", mappingsPath+"?MaxItems=1", ""), `"NextMarker":"`+ids[0], "!"+ids[1])
	l.expect(l.call("GET", mappingsPath+"?MaxItems=1&Marker="+ids[0], ""), "!NextMarker", ids[1])
	l.expect(l.call("GET", mappingsPath+"?MaxItems=0", ""), validation)

	dynamo := func(op, body string) string {
		return l.call("POST", "/", body, "X-Amz-Target", "DynamoDB_20120810."+op, "Content-Type", "application/x-amz-json-1.0")
	}
	l.expect(dynamo("ListTables", "{}"), "200 ", "!mappings")
	l.expect(dynamo("DeleteTable", `{"TableName":"shardstream:mappings:claims"}`), "400 ")
	l.expect(dynamo("Scan", `{"TableName":"arn:aws:dynamodb:us-east-1:000000000000:table/shardstream:mappings:claims"}`), "400 ")

	l.expect(l.call("DELETE", one, ""), "202 ", `"State":"Deleting"`)
	l.expect(l.call("GET", one, ""), `404 ResourceNotFoundException {"Message":"The resource you requested does not exist.","Type":"User"}`)
	l.expect(l.call("GET", tags, ""), "404 ", "Event source mapping not found: arn:")
}

func TestMappingTransitions(t *testing.T) {
	t.Parallel()
	slow := lambda{t, start(t, "--ephemeral", "--stream", "orders", "--function", "f=http://127.0.0.1:1", "--transition-delay", "1s").endpoint, "dev"}
	one := mappingsPath + "/" + uuidOf(slow.create(""))
	slow.expect(slow.call("DELETE", one, ""), "202 ")
	slow.expect(slow.call("PUT", one, "{}"), "!202 ")
	proctest.Eventually(t, func() error {
		if answer := slow.call("GET", one, ""); !strings.HasPrefix(answer, "404") {
			return fmt.Errorf("got %s", slow.expect(answer, `"State":"Deleting"`))
		}
		return nil
	})
}

func TestMappingRights(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"keys": `
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: TEAM, secret-key: s, streams: [orders], roles: [team]}
  - {access-key: NOROLE, secret-key: s, streams: [orders]}
  - {access-key: NOLAMBDA, secret-key: s, actions: ["kinesis:*", "iam:PassRole"]}
  - {access-key: NOREAD, secret-key: s, actions: ["lambda:*", "iam:PassRole"]}
  - {access-key: DENIED, secret-key: s, user: denied}
  - {access-key: FOREIGN, secret-key: s, user: "arn:aws:iam::222222222222:role/other", roles: ["*"]}
`, "roles": `
roles:
  - {arn: "arn:aws:iam::000000000000:role/team", functions: [{name: f, url: "http://127.0.0.1:1"}]}
  - {arn: "arn:aws:iam::000000000000:role/other", functions: [{name: g, url: "http://127.0.0.1:1"}]}
`} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	n := start(t, "--ephemeral", "--stream", "orders", "--stream", "other", "--auth", "sigv4", "--credentials", filepath.Join(dir, "keys"), "--delivery-roles", filepath.Join(dir, "roles"),
		"--transition-delay", "0s")
	k := client(n.endpoint, func(o *kinesis.Options) { o.Credentials = credentials.NewStaticCredentialsProvider("ADMIN", "s", "") })
	if _, err := k.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: new(streamARNs + "orders"), Policy: new(
		`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::000000000000:user/denied"},"Action":"kinesis:GetRecords","Resource":"` + streamARNs + `orders"}]}`,
	)}); err != nil {
		t.Fatal(err)
	}
	const denied = "403 AccessDeniedException"
	as := func(key string) lambda { return lambda{t, n.endpoint, key} }
	admin, team := as("ADMIN"), as("TEAM")
	for _, key := range []string{"NOROLE", "NOLAMBDA", "NOREAD", "DENIED", "FOREIGN"} {
		as(key).expect(as(key).create(""), denied)
	}
	team.expect(as("STRANGER").create(""), "403 UnrecognizedClientException")
	onOther, toOther := `,"EventSourceArn":"`+streamARNs+`other"`, failuresTo("arn:aws:sqs:us-east-1:000000000000:other")
	for _, more := range []string{onOther, toOther, `,"FunctionName":"g"`} {
		team.expect(team.create(more), denied)
	}
	team.expect(team.create(failuresTo("arn:aws:s3:::lake")), "400 ", "can't write failure records")
	own, others := uuidOf(team.expect(team.create(""), "202 ")), uuidOf(admin.expect(admin.create(onOther), "202 "))
	for _, body := range []string{`{"FunctionName":"g"}`, `{"Enabled":false` + toOther + `}`} {
		team.expect(team.call("PUT", mappingsPath+"/"+own, body), denied)
	}
	team.expect(as("DENIED").call("PUT", mappingsPath+"/"+own, `{"BatchSize":1}`), denied)
	team.expect(as("NOROLE").call("PUT", mappingsPath+"/"+own, `{"Enabled":false}`), "202 ")
	team.expect(as("NOROLE").call("PUT", mappingsPath+"/"+own, `{"Enabled":true}`), denied)
	team.expect(team.call("GET", mappingsPath, ""), own, "!"+others)
	team.expect(as("FOREIGN").call("GET", mappingsPath, ""), "!UUID")
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		team.expect(team.call(method, mappingsPath+"/"+others, "{}"), "404 ")
	}
	team.expect(team.call("GET", "/2017-03-31/tags/"+url.QueryEscape("arn:aws:lambda:us-east-1:000000000000:event-source-mapping:"+others), ""), "404 ")
}

// TestMappingOfAnEncryptedStream follows records to a function, and a poison record to a stream and to a
// bucket. The mappings keep their places over a restart.
func TestMappingOfAnEncryptedStream(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	got := map[string]string{} // by qualifier
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		_ = json.NewDecoder(r.Body).Decode(&event)
		mu.Lock()
		defer mu.Unlock()
		data := string(event.Records[0].Kinesis.Data)
		if got[r.URL.Query().Get("Qualifier")] += data + " "; data == "poison" {
			w.Header().Set("X-Amz-Function-Error", "Unhandled")
		}
	}))
	defer function.Close()
	n := startIn(t, t.TempDir(), "--stream", "orders:1", "--stream", "failed:1", "--function", "f="+function.URL)
	l, k := lambda{t, n.endpoint, "dev"}, client(n.endpoint)
	if _, err := k.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{StreamName: new("orders"), EncryptionType: "KMS", KeyId: new("alias/aws/kinesis")}); err != nil {
		t.Fatal(err)
	}
	put := func(all ...string) {
		for _, data := range all {
			if _, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte(data)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	await := func(want string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			mu.Lock()
			defer mu.Unlock()
			if got["latest"] != want || got["all"] != "old "+want {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
	}
	put("old")
	const once = `,"BatchSize":1,"MaximumRetryAttempts":0`
	id := uuidOf(l.expect(l.create(once+`,"FunctionName":"f:latest"`+failuresTo("arn:aws:sqs:us-east-1:000000000000:failed")), "202 "))
	l.expect(l.create(once+`,"FunctionName":"f:all","StartingPosition":"TRIM_HORIZON"`+failuresTo("arn:aws:s3:::lake")), "202 ")
	put("a", "poison", "b")
	await("a poison b ")
	n.Stop(t, syscall.SIGTERM)
	n.restart(t)
	put("c")
	await("a poison b c ")
	l.expect(l.call("GET", mappingsPath+"/"+id, ""), `"LastProcessingResult":"OK"`)
	l.expect(succeeds(t, "tail", "failed", "--endpoint", n.endpoint, "--from", "trim-horizon", "--no-follow"), "RetryAttemptsExhausted")
	if objects, _ := filepath.Glob(filepath.Join(n.dir, "buckets/lake/aws/lambda/*/shardId-*/*/*/*/*")); len(objects) != 1 {
		t.Errorf("got the objects %q", objects)
	}
}

// TestPoisonRecord has one poison record in a batch of 100. Each call with that record stays open until a new record
// of the other shard has reached the function, so the test ends only if that shard never waits.
func TestPoisonRecord(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var k *kinesis.Client
	var handled, failed []int // the numbers of the handled records, and the sizes of the failed batches
	otherShard := make(chan struct{}, 1)
	put := func(hashKey, data string) {
		if _, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), ExplicitHashKey: &hashKey, Data: []byte(data)}); err != nil {
			t.Error(err)
		}
	}
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		_ = json.NewDecoder(r.Body).Decode(&event)
		var numbers []int
		for _, record := range event.Records {
			n, err := strconv.Atoi(string(record.Kinesis.Data))
			if err != nil {
				otherShard <- struct{}{}
				return
			}
			numbers = append(numbers, n)
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(numbers, 61) {
			handled = append(handled, numbers...)
			return
		}
		put("3"+strings.Repeat("0", 38), "other")
		select {
		case <-otherShard:
		case <-r.Context().Done():
		}
		failed = append(failed, len(numbers))
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
	}))
	t.Cleanup(function.Close)
	n := start(t, "--ephemeral", "--stream", "orders:2", "--stream", "failed:1", "--function", "f="+function.URL)
	l := lambda{t, n.endpoint, "dev"}
	k = client(n.endpoint)
	var want []int
	for i := range 100 {
		if put("0", strconv.Itoa(i)); i != 61 {
			want = append(want, i)
		}
	}
	l.expect(l.create(`,"StartingPosition":"TRIM_HORIZON","BisectBatchOnFunctionError":true,"MaximumRetryAttempts":0`+failuresTo("arn:aws:sqs:us-east-1:000000000000:failed")), "202 ")
	proctest.Eventually(t, func() error {
		if !mu.TryLock() {
			return errors.New("the other shard waits for the poison record")
		}
		defer mu.Unlock()
		if !slices.Equal(handled, want) {
			return fmt.Errorf("handled %v", handled)
		}
		t.Logf("%d records are handled; the failed batches had %v records", len(handled), failed)
		if failed[0] != 100 {
			t.Errorf("the first batch had %d records", failed[0])
		}
		return nil
	})
	if records := succeeds(t, "tail", "failed", "--endpoint", n.endpoint, "--from", "trim-horizon", "--no-follow"); strings.Count(records, "RetryAttemptsExhausted") != 1 || !strings.Contains(records, `"batchSize":1,`) {
		t.Errorf("want one failure record for one record, got %s", records)
	}
}
