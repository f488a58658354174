package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/sdk"
)

const recordMark = "salary-of-4711"

func hasMark(s string) bool {
	return strings.Contains(s, recordMark) || strings.Contains(s, base64.RawStdEncoding.EncodeToString([]byte(recordMark[:12])))
}

// quoteTheMark is a function, a forwarding target and a store. Each refuses the marked record, and quotes it wherever
// it can. The bucket "shut" refuses everything.
func quoteTheMark(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	switch {
	case strings.HasSuffix(r.URL.Path, "/invocations"):
		w.Header().Set("X-Amz-Function-Error", recordMark)
		w.Header().Set("X-Amz-Executed-Version", recordMark)
		fmt.Fprintf(w, `{"errorType": %q, "errorMessage": %[1]q}`, recordMark)
	case r.Header.Get("X-Amz-Target") != "":
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"__type": "ValidationException", "message": %q}`, recordMark)
	case hasMark(string(body)) || strings.HasPrefix(r.URL.Path, "/shut"):
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", recordMark)
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult/>")
	case r.Method != http.MethodPut && r.Method != http.MethodDelete:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("ETag", "1")
	}
}

// TestMarkedRecordReachesOnlyReaders lets a record fail in a mapping, a forwarding, a channel and a queue (I31).
func TestMarkedRecordReachesOnlyReaders(t *testing.T) {
	inEmptyDir(t)
	var spans output
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(&spans, r.Body) }))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
	server := httptest.NewServer(http.HandlerFunc(quoteTheMark))
	t.Cleanup(server.Close)
	writeFile(t, "roles.yaml", strings.ReplaceAll(`roles:
- arn: arn:aws:iam::000000000000:role/r
  endpoint: URL
  region: us-east-1
  access-key: a
  secret-key: b
  buckets: [lake, shut]
  functions: [{name: pay, url: URL}, {name: drop, url: URL}, {name: seal, url: URL}, {name: far, protocol: kinesis, url: URL, stream: s}]
`, "URL", `"`+server.URL+`"`))
	writeFile(t, "keys.yaml", `keys:
- {access-key: ADMIN, secret-key: s}
- {access-key: DENIED, secret-key: s}
- {access-key: WATCHER, secret-key: s, actions: ['lambda:Get*', 'lambda:List*', 'List*', 'Describe*']}
- {access-key: READER, secret-key: s, actions: ['lambda:Get*', 'lambda:List*', 'List*', 'Describe*', GetRecords]}`)
	writeFile(t, "record", `{"x":"`+recordMark+`"}`) // the mark begins a group of base64
	n := startNode(t, strings.Fields("--log-level debug --transition-delay 0s --stream payroll --stream sealed --stream failures "+
		"--queues-on-provisioned --auth sigv4 --credentials keys.yaml --delivery-roles roles.yaml --audit-log audit.log")...)
	run := n.at(t)
	useKey(t, "ADMIN")
	run("stream encryption sealed on", exitOK)
	run("put payroll record", exitOK)
	run("put sealed record", exitOK)
	const channel = " --role r --compression none --freshness 1s --bucket "
	for _, line := range []string{
		"mapping create far payroll", "mapping create pay payroll", "mapping create drop payroll --retries 0 --on-failure failures",
		"mapping create seal sealed", "channel create lake payroll" + channel + "lake", "channel create vault sealed" + channel + "lake",
		"queue create jobs payroll --max-receives 1 --visibility 1s",
	} {
		run(line+" --from trim-horizon", exitOK)
	}
	client, err := sdk.Connect(t.Context(), sdk.Target{Endpoint: n.endpoint, Region: "us-east-1"})
	must(t, err)
	payroll := arn.ARN{Partition: "aws", Service: "kinesis", Region: "us-east-1", AccountID: "000000000000", Resource: "stream/payroll"}
	var shut kinesis.CreateChannelInput // the command would delete a FAILED channel
	must(t, json.Unmarshal(fmt.Appendf(nil, `{"ChannelName": "shut", "ServiceExecutionRoleARN": "arn:aws:iam::000000000000:role/r",
		"StreamConfigurationList": [{"StreamARN": %q, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
		"S3DestinationConfiguration": {"DataFreshnessInSeconds": 1, "DeadLetterQueueS3Configuration": %s, "StorageConfiguration": %[2]s}}`,
		payroll, `{"BucketARN": "arn:aws:s3:::shut", "ExpectedBucketOwner": "000000000000", "CompressionType": "NONE"}`), &shut))
	_, err = client.CreateChannel(t.Context(), &shut)
	must(t, err)
	run("queue receive jobs", exitOK, recordMark)
	policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "kinesis:GetRecords", "Resource": %q,
		"Principal": {"AWS": "arn:aws:iam::000000000000:user/DENIED"}}]}`, payroll)
	_, err = client.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: new(payroll.String()), Policy: &policy})
	must(t, err)
	if t.Failed() {
		return
	}
	for letters := ""; !hasMark(letters); letters = n.until("queue dead-letters jobs", "") {
		n.until("queue receive jobs --wait 1s", "") // a receive notices that the last delivery has lapsed
	}

	// secret has the outputs that must lack the mark, and keep adds one that matches a pattern.
	secret := make(map[string]string)
	keep := func(line, pattern string) { secret[os.Getenv("AWS_ACCESS_KEY_ID")+": "+line] = n.until(line, pattern) }
	var mapping struct{ UUID string }
	must(t, json.Unmarshal([]byte(n.until("mapping describe pay --json", recordMark)), &mapping))
	expectCLI(t, "consumers describe "+mapping.UUID+" --broker "+n.broker, exitOK, recordMark)
	keep("tail failures --from trim-horizon --no-follow", "RetryAttemptsExhausted")
	for line, ownWords := range map[string]string{
		"mapping describe pay": "the function has failed", "mapping describe drop": "RetryAttemptsExhausted",
		"mapping describe far": "status 400", "mapping list": "the function has failed", "consumers list": "the function has failed",
		"consumers describe " + mapping.UUID: "the function has failed",
		"channel status lake":                "may read", "channel status shut": "may read", "channel list": "may read",
	} {
		useKey(t, "READER")
		n.until(line+" --json", recordMark)
		for _, key := range []string{"DENIED", "WATCHER"} {
			useKey(t, key)
			keep(line+" --json", ownWords+"|"+recordMark)
		}
	}
	keep("queue describe jobs --json", "jobs")

	// The text of an encrypted stream is not stored, so only the gateway's debug log has it.
	useKey(t, "ADMIN")
	keep("mapping describe seal", "the function failed")
	keep("channel status vault", "AccessDenied.*s3:PutObject")
	for line, label := range map[string]string{"mapping describe seal": "read it", "channel status vault": "read oldest"} {
		n.at(t)(printedCommand(t, n.until(line, label), label), exitOK, recordMark)
	}
	expectCLI(t, "support-bundle --duration 0s -o b.tar.gz --broker "+n.broker+" --gateway "+n.endpoint, exitOK)
	var bundle string
	for name, content := range unpack(t, "b.tar.gz") {
		secret[name], bundle = content, bundle+content
	}
	n.stop()
	<-n.ended // it sends its last spans
	audit, err := os.ReadFile("audit.log")
	must(t, err)
	secret["the audit log"], secret["the traces"] = string(audit), spans.String()
	var revealed string
	for line := range strings.Lines(n.err.String()) {
		if !strings.Contains(line, "level=DEBUG") {
			secret["the log"] += line
		} else if hasMark(line) {
			revealed += line
		}
	}
	for want, content := range map[string]string{
		"function=seal": revealed, "channel=vault": revealed, "CreateChannel": string(audit), "PutRecords": spans.String(),
		"shardstream_channel_": bundle, "mapping has failed": bundle, "AccessDenied": bundle, "channel shut": secret["status.txt"],
	} {
		if !strings.Contains(content, want) {
			t.Errorf("%q is missing", want)
		}
	}
	for name, content := range secret {
		if hasMark(content) {
			t.Errorf("the record is in %s", name)
		}
	}
}
