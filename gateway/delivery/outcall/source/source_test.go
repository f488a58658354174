package source

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/internal/foreign"
	"shardstream/stream"
)

// serve returns the stream orders of a server that answers each call with f.
func serve(t *testing.T, f func(w http.ResponseWriter, op string, in map[string]any)) *Stream {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in map[string]any
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/") {
			t.Errorf("a call with %v and the header %v", err, r.Header)
		}
		_, op, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		f(w, op, in)
	}))
	t.Cleanup(server.Close)
	s, _ := NewServer(Config{URL: server.URL, LeasesURL: server.URL, Region: "eu-west-1", Keys: credentials.NewStaticCredentialsProvider("a", "b", "")}).Open("orders")
	return s
}

func always(t *testing.T, status int, body string) *Stream {
	return serve(t, func(w http.ResponseWriter, _ string, _ map[string]any) {
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	})
}

func TestRefusalsNameTheirCauseInOwnWords(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, says string
		want       string
	}{
		{400, "AccessDeniedException", "secret", "lacks the permission kinesis:GetRecords on the stream orders"},
		{400, "com.amazonaws#ResourceNotFoundException", "secret", "no stream orders in the region eu-west-1"},
		{400, "InvalidSignatureException", "Credential should be scoped to a valid region. secret", "not in the region eu-west-1"},
		{400, "InvalidSignatureException", "secret", "check the role's secret key"},
		{400, "UnrecognizedClientException", "secret", "does not know the role's access key"},
		{400, "KMSAccessDeniedException", "secret", "needs kms:Decrypt"},
		{400, "KMSThrottlingException", "secret", "throttles GetRecords"},
		{400, "ProvisionedThroughputExceededException", "secret", "throttles GetRecords"},
		{500, "a secret", "secret", "refuses GetRecords"},
		{307, "", "secret", "status 307"},
	} {
		_, err := always(t, c.status, fmt.Sprintf(`{"__type":%q,"message":%q}`, c.code, c.says)).Records(t.Context(), "i", 1, nil)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(strings.ReplaceAll(err.Error(), "secret key", ""), "secret") {
			t.Fatalf("%s: got %v, want %q", c.code, err, c.want)
		}
		if IsThrottle(err) != strings.Contains(c.want, "throttles") {
			t.Errorf("%s: IsThrottle is %v", c.code, IsThrottle(err))
		}
		if quoted := strings.Contains(foreign.Reveal(Detail(err)), "says"); quoted == strings.Contains(c.code, "Signature") {
			t.Errorf("%s: the detail is %q", c.code, foreign.Reveal(Detail(err)))
		}
	}
}

func TestOtherServersAreNoSource_M4(t *testing.T) {
	for _, body := range []string{"{}", "null", "<html>", `{"Records":[`, `{"Records":[],"NextShardIterator":"i"}`, ""} {
		s := always(t, 200, body)
		_, errDescribe := s.Describe(t.Context())
		_, errShards := s.Shards(t.Context())
		_, errIterator := s.Iterator(t.Context(), 0, Position{})
		_, errRecords := s.Records(t.Context(), "i", 1, nil)
		_, errTable := s.Table(t.Context(), "app")
		_, errItems := s.Items(t.Context(), "app")
		if errs := []error{errDescribe, errShards, errIterator, errRecords, errTable, errItems}; slices.Contains(errs, nil) {
			t.Errorf("%q passes for an answer: %v", body, errs)
		}
	}
}

func TestOnlyNumbersThatCanBeKept_M2(t *testing.T) {
	for number, ok := range map[string]bool{
		"49590338271490256608559692538361571095921575989136588898": true, // from AWS's guide to Lambda
		"49590338271490256608559692540925702759324208523137515618": true,
		"21269319989652663814458848515492872193":                   false, // the layout of 2013
		"1":                                                        false, // moto
		stream.ContinuationSequence(0, 1e9, 1, 1e9).String():       false,
	} {
		body := fmt.Sprintf(`{"Records":[{"SequenceNumber":%q,"ApproximateArrivalTimestamp":1.545084650987E9,"Data":"aGk\/","PartitionKey":"\u00e9"}]}`, number)
		p, err := always(t, 200, body).Records(t.Context(), "i", 1, nil)
		if !ok && err != errLayout || ok && (err != nil || p.Records[0].Number.String() != number || p.Records[0].ArrivalMs != 1545084650987 ||
			string(p.Records[0].Key)+string(p.Records[0].Data) != "éhi?") {
			t.Errorf("%s: got %v, %v", number, p, err)
		}
	}
}

func FuzzPage(f *testing.F) {
	const number = `"SequenceNumber":"49590338271490256608559692538361571095921575989136588898","ApproximateArrivalTimestamp":1.5e9`
	f.Add(`{"Records":[{` + number + `,"Data":"aGk\/","PartitionKey":"\u00e9\n"},{` + number + `,"Data":"","PartitionKey":null}],"NextShardIterator":"a\/b","MillisBehindLatest":0}`)
	f.Add(` {"NextShardIterator":null, "Records" : [ {` + number + `,"Data":"aA==","PartitionKey":"k"} ], "MillisBehindLatest":7}`)
	f.Fuzz(func(t *testing.T, body string) {
		p, err := parsePage(request{}, []byte(strings.Trim(body, " ")))
		var top map[string]json.RawMessage // a map, because names must match exactly
		var want []map[string]any
		if json.Unmarshal([]byte(body), &top) != nil || json.Unmarshal(top["Records"], &want) != nil || err != nil {
			return
		}
		for i, r := range p.Records {
			key, _ := want[i]["PartitionKey"].(string)
			data, _ := base64.StdEncoding.DecodeString(want[i]["Data"].(string))
			if len(want) != len(p.Records) || utf8.Valid(r.Key) && string(r.Key) != key || string(r.Data) != string(data) || r.Number.String() != want[i]["SequenceNumber"] {
				t.Fatalf("got %+v, want %v", r, want[i])
			}
		}
	})
}

func TestListingsAndScansFollowTheirPages(t *testing.T) {
	s := serve(t, func(w http.ResponseWriter, op string, in map[string]any) {
		const shard = `{"Shards":[{"ShardId":%q,"HashKeyRange":{"StartingHashKey":"0","EndingHashKey":"1"},"SequenceNumberRange":{"StartingSequenceNumber":%q}}],"NextToken":%s}`
		switch {
		case op == "ListShards" && in["StreamName"] == "orders" && in["NextToken"] == nil:
			fmt.Fprintf(w, shard, stream.ShardName(9), stream.StartSequence(9, 1e9), `"t"`)
		case op == "ListShards" && in["StreamName"] == nil && in["NextToken"] == "t":
			fmt.Fprintf(w, shard, stream.ShardName(4), stream.StartSequence(4, 1e9), "null")
		case op == "Scan" && in["ConsistentRead"] == true && in["ExclusiveStartKey"] == nil:
			fmt.Fprint(w, `{"Items":[{"k":{"S":"a"}}],"LastEvaluatedKey":{"k":{"S":"a"}}}`)
		case op == "Scan" && in["ConsistentRead"] == true:
			fmt.Fprint(w, `{"Items":[{"k":{"S":"b"},"parents":{"SS":["p"]}}]}`)
		}
	})
	if shards, err := s.Shards(t.Context()); err != nil || len(shards) != 2 || Find(shards, 4).GetCreatedS() != 1e9 || Find(shards, 9).GetNumber() != 9 {
		t.Errorf("got %v, %v", shards, err)
	}
	if items, err := s.Items(t.Context(), "app"); err != nil || len(items) != 2 {
		t.Errorf("got %v, %v", items, err)
	}
}

func TestLargeAnswersAreReserved_M8(t *testing.T) {
	for _, c := range []struct {
		padding int
		chunked bool
		want    int64
	}{{0, false, 0}, {0, true, 0}, {1 << 20, false, 1<<20 + 14}, {1 << 20, true, MaxResponse}} {
		s := serve(t, func(w http.ResponseWriter, _ string, _ map[string]any) {
			if !c.chunked {
				w.Header().Set("Content-Length", fmt.Sprint(c.padding+14))
			}
			w.(http.Flusher).Flush()
			fmt.Fprint(w, strings.Repeat(" ", c.padding), `{"Records":[]}`)
		})
		var reserved int64
		_, err := s.Records(t.Context(), "i", 1, func(_ context.Context, n int64) error { reserved += n; return nil })
		if err != nil || reserved != c.want {
			t.Errorf("%+v: reserved %d, %v", c, reserved, err)
		}
	}
}
