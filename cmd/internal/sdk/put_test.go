package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/input"
)

// putTo returns a Put with one lane, whose calls go to serve.
func putTo(t *testing.T, serve http.HandlerFunc) (*Put, *strings.Builder) {
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	client, err := Connect(t.Context(), Target{Endpoint: server.URL, Region: "us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	client = kinesis.New(client.Options(), func(o *kinesis.Options) { o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, time.Millisecond) })
	problems := new(strings.Builder)
	return &Put{Client: client, Stream: "s", Batch: 10, Concurrency: 1, GiveUpAfter: time.Minute, Progress: t.Output(), Problems: problems}, problems
}

func linesOf(s string) func(func(input.Record) bool) error {
	return (&input.Reader{Files: []string{"-"}, Stdin: strings.NewReader(s), Limit: MaxRecord}).Read
}

// A scriptedShard stores the records of PutRecords for which fail returns no error code. For the code "lost", it stores
// the record, and reports an InternalFailure. With promises, it claims a gateway's guarantees and deduplicates.
type scriptedShard struct {
	promises bool
	fail     func(call int, data string) string

	mu     sync.Mutex
	calls  int
	seen   map[string]bool // invocation id and data
	stored []string
}

func (s *scriptedShard) Do(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var in struct{ Records []struct{ Data []byte } }
	body, _ := io.ReadAll(r.Body)
	body, _ = asJSON(&http.Response{Header: r.Header}, body)
	_ = json.Unmarshal(body, &in)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	s.calls++
	var results []string
	for _, record := range in.Records {
		id, code := r.Header.Get("Amz-Sdk-Invocation-Id")+string(record.Data), s.fail(s.calls, string(record.Data))
		if (code == "" || code == "lost") && !(s.promises && s.seen[id]) {
			s.seen[id], s.stored = true, append(s.stored, string(record.Data))
		}
		results = append(results, fmt.Sprintf(`{"ErrorCode":%q}`, strings.ReplaceAll(code, "lost", "InternalFailure")))
	}
	w := httptest.NewRecorder()
	if s.promises {
		w.Header().Set(orderedPutsHeader, "true")
	}
	fmt.Fprintf(w, `{"Records":[%s]}`, strings.Join(results, ","))
	return w.Result(), nil
}

// put puts words, whose first letters are their keys, and returns what the user sees.
func (s *scriptedShard) put(t *testing.T, order Order, words string) (output string) {
	synctest.Test(t, func(t *testing.T) {
		s.seen = map[string]bool{}
		client := kinesis.New(inMemory(nil).client().Options(), func(o *kinesis.Options) { o.HTTPClient = s })
		problems := new(sharedLog)
		put := &Put{Client: client, Stream: "s", Order: order, Batch: 10, Concurrency: 1, GiveUpAfter: time.Hour, Progress: io.Discard, Problems: problems}
		put.guarantees.keepsOrder.Store(s.promises)
		in := &input.Reader{
			Files: []string{"-"}, Stdin: strings.NewReader(strings.ReplaceAll(words, " ", "\n")), Limit: MaxRecord,
			Keys: input.Keys{Regexp: regexp.MustCompile(".")},
		}
		err := put.Run(t.Context(), in.Read)
		output = fmt.Sprint(problems.text, err)
	})
	return output
}

func TestRetriesKeepTheOrderAndHideNoDuplicate(t *testing.T) {
	failing := func(code, data string, calls int) func(int, string) string {
		return func(call int, d string) string {
			if d == data && call <= calls {
				return code
			}
			return ""
		}
	}
	for name, c := range map[string]struct {
		shard          *scriptedShard
		order          Order
		stored, output string
	}{
		"throttled without a promise": {&scriptedShard{fail: failing(throttled, "a1", 2)}, KeyOrder, "b1 b2 a1 a2", "^<nil>$"},
		"in doubt with a promise":     {&scriptedShard{promises: true, fail: failing("lost", "b2", 9)}, KeyOrder, "a1 b1 a2 b2", "<nil>$"},
		"failed without a promise": {
			&scriptedShard{fail: failing("InternalFailure", "a1", 2)}, KeyOrder, "b1 b2 a1 a2", "^warning: stdin, line 1: sent again.*\n<nil>$",
		},
		"stored although it failed": {
			&scriptedShard{fail: failing("lost", "a1", 1)}, KeyOrder, "a1 b1 a1 b2 a2", "line 1: .*may have stored it twice\n<nil>$",
		},
		"failing until put gives up": {
			&scriptedShard{fail: failing("InternalFailure", "a1", 1e6)}, KeyOrder, "b1 b2",
			"(?s)line 1: in doubt.*line 3: not put.*--give-up-after.*stored 2 records$",
		},
		"in doubt for too long": {
			&scriptedShard{promises: true, fail: failing("lost", "b2", 1000)}, KeyOrder, "a1 b1 a2 b2",
			"(?s)line 4: in doubt.*failed for 1m40s.*stored 3 records$",
		},
		"a broken promise": {
			&scriptedShard{promises: true, fail: failing(throttled, "a1", 1)}, KeyOrder, "b1 a2 b2",
			"(?s)line 1: not put.*has stored stdin, line 3 before an earlier record",
		},
	} {
		output := c.shard.put(t, c.order, "a1 b1 a2 b2")
		if stored := strings.Join(c.shard.stored, " "); stored != c.stored || !regexp.MustCompile(c.output).MatchString(output) {
			t.Errorf("%s: stored %s, and printed:\n%s", name, stored, output)
		}
	}
}

func TestPutRetriesWhatItHasNotSent(t *testing.T) {
	put, _ := putTo(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Records":[{}]}`) })
	dials := 0
	transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if dials++; dials < 10 {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	put.Client = kinesis.New(put.Client.Options(), func(o *kinesis.Options) { o.HTTPClient = &http.Client{Transport: transport} })
	if err := put.Run(t.Context(), linesOf("x\n")); err != nil {
		t.Error(err)
	}
}

func TestRecordsThatShareALineAreNamedByNumber(t *testing.T) {
	at := func(file string, line, index int64) queued {
		return queued{Record: input.Record{LineRange: input.LineRange{File: file, Line: line}}, index: index}
	}
	got := (&Put{sharesLines: true}).places([]queued{at("b", 1, 9), at("a", 1, 1), at("a", 1, 2), at("a", 4, 5)})
	if want := []string{"a, lines 1, 4 (records 2 to 3, 6 of the input)", "b, line 1 (record 10 of the input)"}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// refusing returns a service that refuses PutRecord and each request with the record "bad", and sends other records to stored.
func refusing(code string, stored chan<- string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		type record struct{ Data []byte }
		var in struct{ Records []record }
		_ = json.NewDecoder(r.Body).Decode(&in)
		if i := slices.IndexFunc(in.Records, func(r record) bool { return string(r.Data) == "bad" }); i >= 0 || in.Records == nil {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"__type":%q,"message":"Value at 'records.%d.member.data' failed"}`, code, i+1)
			return
		}
		for _, r := range in.Records {
			stored <- string(r.Data)
		}
		fmt.Fprintf(w, `{"Records":[{}%s]}`, strings.Repeat(",{}", len(in.Records)-1))
	}
}

func TestPutNamesTheLinesThatTheServiceRefuses(t *testing.T) {
	stored := make(chan string, 10)
	put, problems := putTo(t, refusing("ValidationException", stored))
	err := put.Run(t.Context(), linesOf("a\nbad\nb\nbad\n"+strings.Repeat(strings.Repeat("x", MaxRecord)+"\n", 2)+"c\n"))
	if fmt.Sprint(err) != "4 of 7 records could not be put" || len(stored) != 3 || <-stored+<-stored+<-stored != "abc" {
		t.Errorf("error %v, or other records than a, b and c", err)
	}
	if got := problems.String(); !strings.Contains(got, "stdin, line 2: not put: Validation") || !strings.Contains(got, "\nstdin, line 4: not put") {
		t.Errorf("problems: %s", got)
	}

	put, problems = putTo(t, refusing("AccessDeniedException", stored))
	put.Batch = 1
	if err := put.Run(t.Context(), linesOf("a\nbad\n")); !strings.Contains(fmt.Sprint(err), "AccessDenied") ||
		!strings.Contains(problems.String(), "stdin, line 2: not put\n") {
		t.Errorf("got %v", err)
	}
}

func TestPutSendsWithoutWaitingAndSaysWhereItStopped(t *testing.T) {
	stored := make(chan string)
	put, problems := putTo(t, refusing("", stored))
	ctx, interrupt := context.WithCancel(t.Context())
	err := put.Run(ctx, func(yield func(input.Record) bool) error {
		yield(input.Record{LineRange: input.LineRange{File: "f", Line: 7}, Data: []byte("a"), Key: "k"})
		<-stored
		interrupt()
		return nil
	})
	if fmt.Sprint(err) != "interrupted; stored 1 record" || problems.String() != "stopped after f, line 7\n" {
		t.Errorf("got %v and %q", err, problems)
	}
}

func TestExpiredKeyIsNotRetried(t *testing.T) {
	var calls atomic.Int32
	put, _ := putTo(t, func(w http.ResponseWriter, _ *http.Request) {
		code := "ExpiredTokenException"
		if calls.Add(1) > 1 {
			code = "AccessDeniedException" // ends the retries
		}
		http.Error(w, fmt.Sprintf(`{"__type":%q}`, code), http.StatusBadRequest)
	})
	_, err := put.Client.ListStreams(t.Context(), nil)
	if err == nil || !strings.Contains(err.Error(), "ExpiredTokenException") {
		t.Errorf("after %d calls, got %v", calls.Load(), err)
	}
}
