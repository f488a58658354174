package sdk

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/internal/wait"
)

// inMemory is an endpoint for a simulated clock. It returns a status and a body. Status 0 never answers.
type inMemory func(operation string, r *http.Request) (int, string)

func (serve inMemory) Do(r *http.Request) (*http.Response, error) {
	_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	status, body := serve(operation, r)
	if status == 0 {
		<-r.Context().Done()
	}
	if err := wait.For(r.Context(), 100*time.Millisecond); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	http.Error(w, body, status)
	return w.Result(), nil
}

func (serve inMemory) client() *kinesis.Client {
	return kinesis.New(kinesis.Options{
		BaseEndpoint: new("http://127.0.0.1:1"), Region: "us-east-1", HTTPClient: serve, Retryer: retry.AddWithMaxAttempts(newRetryer(), 0),
	})
}

// failure is an answer with the cause that the user must see.
type failure struct {
	status      int
	body, cause string
}

var (
	offline = failure{503, `{"__type":"ServiceUnavailable","message":"its brokers are down"}`, "its brokers are down"}
	hanging = failure{cause: "has not responded"}
)

type sharedLog struct {
	sync.Mutex
	text string
}

func (l *sharedLog) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	l.text += string(b)
	return len(b), nil
}

// expectCause lets a command give up after 20 s, and interrupts another run after 20 s. Both must warn
// of the cause and soon fail, the first with that cause.
func expectCause(t *testing.T, cause string, run func(ctx context.Context, giveUpAfter time.Duration, log io.Writer) error) {
	const soon = 20 * time.Second
	for giveUpAfter, interruptAfter := range map[time.Duration]time.Duration{soon: time.Hour, time.Hour: soon} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer time.AfterFunc(interruptAfter, interrupt).Stop()
			log, began := new(sharedLog), time.Now()
			err := run(ctx, giveUpAfter, log)
			log.Lock()
			defer log.Unlock()
			if n := strings.Count(log.text, cause); n < 1 || n > 3 || err == nil || giveUpAfter == soon && !strings.Contains(err.Error(), cause) {
				t.Errorf("logged %q, error %v; want %q in both", log.text, err, cause)
			}
			if took := time.Since(began); took < soon || took > soon+stopGrace {
				t.Errorf("%s: ended after %v", cause, took)
			}
		})
	}
}

func TestPutNamesTheCauseAndStops(t *testing.T) {
	for _, f := range []failure{offline, hanging, {200, `{"Records":[{"ErrorCode":"InternalFailure","ErrorMessage":"damaged"}]}`, "damaged"}} {
		expectCause(t, f.cause, func(ctx context.Context, giveUpAfter time.Duration, log io.Writer) error {
			client := inMemory(func(string, *http.Request) (int, string) { return f.status, f.body }).client()
			put := &Put{Client: client, Stream: "s", Batch: 1, Concurrency: 1, GiveUpAfter: giveUpAfter, Progress: io.Discard, Problems: log}
			put.guarantees.deduplicates.Store(true)
			return put.Run(ctx, linesOf("a\nb\nc\n"))
		})
	}
}

func TestPutWithoutALimitOutlastsAnOutageUnlessALineIsInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var downUntil time.Time
		endpoint := inMemory(func(_ string, r *http.Request) (int, string) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), base64.StdEncoding.EncodeToString([]byte("hangs"))) {
				return hanging.status, ""
			}
			return 200, `{"Records":[{}],"StreamDescriptionSummary":{"StreamStatus":"ACTIVE"}}`
		})
		client := kinesis.New(endpoint.client().Options(), func(o *kinesis.Options) {
			o.HTTPClient = smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
				if time.Now().After(downUntil) {
					return endpoint.Do(r)
				}
				if trace := httptrace.ContextClientTrace(r.Context()); trace != nil {
					trace.GetConn("")
				}
				return nil, &net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}
			})
		})
		put := &Put{Client: client, Stream: "s", Batch: 1, Concurrency: 1, WaitsForEndpoint: true, Progress: io.Discard, Problems: io.Discard}
		downUntil = time.Now().Add(10 * time.Minute)
		if err := put.AwaitStream(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		downUntil = time.Now().Add(10 * time.Minute)
		err := put.Run(t.Context(), linesOf("a\nhangs\n"))
		if n := put.counts(); err == nil || n.Records != 1 || n.InDoubt != 1 {
			t.Errorf("%+v, error %v", n, err)
		}
	})
}

func TestPutDoesNotWaitForAWrongEndpoint(t *testing.T) {
	for _, cause := range []error{&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}, http.ErrSchemeMismatch} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			client := inProcess(func(http.ResponseWriter, *http.Request) error { return cause }).client()
			put := &Put{Client: client, Stream: "s", WaitsForEndpoint: true, Progress: io.Discard, Problems: io.Discard}
			if err := put.AwaitStream(ctx, nil); err == nil || ctx.Err() != nil {
				t.Errorf("%v: the put has waited, and returned %v", cause, err)
			}
		})
	}
}

func TestInterruptedPutSendsWhatItHasReadAndFails(t *testing.T) {
	for _, lines := range []int{3, 100} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, interrupt)
			client := inMemory(func(string, *http.Request) (int, string) { return 200, `{"Records":[{}]}` }).client()
			put := &Put{Client: client, Stream: "s", Batch: 1, Concurrency: 1, GiveUpAfter: time.Hour, Progress: io.Discard, Problems: io.Discard}
			if err := put.Run(ctx, linesOf(strings.Repeat("a\n", lines))); !errors.Is(err, ErrInterrupted) || put.counts().Records != 3 {
				t.Errorf("%d lines: %+v, error %v", lines, put.counts(), err)
			}
		})
	}
}

const oneShard = `{"Shards":[{"ShardId":"0","SequenceNumberRange":{}}],"ShardIterator":"i"}`

func TestTailNamesTheCauseAndStops(t *testing.T) {
	for _, f := range []failure{offline, hanging, {400, `{"__type":"KMSNotFoundException","message":"no such key"}`, "no such key"}} {
		expectCause(t, f.cause, func(ctx context.Context, giveUpAfter time.Duration, log io.Writer) error {
			client := inMemory(func(operation string, _ *http.Request) (int, string) {
				if operation == "GetRecords" {
					return f.status, f.body
				}
				return 200, oneShard
			}).client()
			return (&Tail{Client: client, From: TrimHorizon, NoFollow: true, GiveUpAfter: giveUpAfter, Log: log}).Run(ctx, io.Discard)
		})
	}
}

// A second LATEST would skip the records that arrive between a shard's return and the next attempt.
func TestTailKeepsItsStartWhileAShardIsOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		client := inMemory(func(operation string, r *http.Request) (int, string) {
			var in struct{ ShardIteratorType string }
			if json.NewDecoder(r.Body).Decode(&in); operation == "GetShardIterator" {
				if asked = append(asked, in.ShardIteratorType); len(asked) == 1 {
					return offline.status, offline.body
				}
			}
			return 200, oneShard
		}).client()
		err := (&Tail{Client: client, From: Latest, Log: io.Discard}).Run(t.Context(), io.Discard)
		if err != nil || fmt.Sprint(asked) != "[LATEST AT_TIMESTAMP]" {
			t.Errorf("asked for %v, error %v", asked, err)
		}
	})
}
