package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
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

func TestPutOutlastsAnOutage(t *testing.T) {
	var calls atomic.Int32
	put, _ := putTo(t, func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) < 10 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, `{"Records":[{}]}`)
	})
	if err := put.Run(t.Context(), linesOf("x\n")); err != nil {
		t.Error(err)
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

	put, _ = putTo(t, refusing("AccessDeniedException", stored))
	put.Batch = 1
	if err := put.Run(t.Context(), linesOf("a\nbad\nb\n")); !strings.Contains(fmt.Sprint(err), "the first at stdin, line 2: AccessDenied") {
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
	if err != nil || problems.String() != "stopped after f, line 7\n" {
		t.Errorf("got %v and %q", err, problems)
	}
}
