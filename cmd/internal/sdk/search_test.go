package sdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/gateway/console/search"
	"shardstream/gateway/console/tail"
	"shardstream/internal/recordfilter"
)

// answerStep answers a search whose matches are the digits, with at most three in a step.
func answerStep(w http.ResponseWriter, r *http.Request) error {
	var in searchRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return err
	}
	var next int
	if _, err := fmt.Sscanf(string(in.Cursor), fmt.Sprint(in.FromMs, " %d"), &next); err != nil && in.Cursor != nil {
		http.Error(w, `{"code":"InvalidArgumentException","message":"another search"}`, http.StatusBadRequest)
		return nil
	}
	var a search.Response
	for ; next < 10 && len(a.Records) < min(3, int(in.Limit)); next++ {
		a.Records = append(a.Records, &search.Record{Payload: tail.Payload{Data: []byte(strconv.Itoa(next))}})
	}
	if in.CountBy != "" {
		counts, _ := recordfilter.NewHistogram(in.CountBy, 1<<20)
		for _, match := range a.Records {
			counts.Add(match.Data)
		}
		a.Records, a.Counts = nil, &counts.Counts
	}
	a.Cursor, a.Done, a.Scanned, a.Total = fmt.Append(nil, in.FromMs, next), next == 10, uint64(next), 10
	return json.NewEncoder(w).Encode(a)
}

// runSearch searches the last ten minutes, and returns the matches, the log and its token.
func runSearch(ctx context.Context, s *Search, token string, serve inProcess) (out, log, next string, err error) {
	var stdout, stderr strings.Builder
	s.Client, s.Stream, s.From, s.GiveUpAfter, s.Log = serve.client(), "s", time.Now().Add(-10*time.Minute), time.Minute, &stderr
	if token != "" {
		err = s.Continue(token)
	}
	if err == nil {
		err = s.Run(ctx, &stdout)
	}
	_, next, _ = strings.Cut(stderr.String(), "--continue ")
	return strings.ReplaceAll(stdout.String(), "\n", ""), stderr.String(), next, err
}

func TestSearchContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limited, _, token, err := runSearch(t.Context(), &Search{Count: 4}, "", answerStep)
		if limited != "0123" || err != nil {
			t.Fatalf("with a limit: %s, %v", limited, err)
		}
		time.Sleep(time.Hour)
		ctx, interrupt := context.WithCancel(t.Context())
		steps := 0
		interrupted, _, token, err := runSearch(ctx, &Search{}, token, func(w http.ResponseWriter, r *http.Request) error {
			if steps++; steps == 2 {
				interrupt()
				return ctx.Err()
			}
			return answerStep(w, r)
		})
		rest, log, token, restErr := runSearch(t.Context(), &Search{}, token, answerStep)
		if interrupted != "456" || !errors.Is(err, context.Canceled) || rest != "789" || restErr != nil || token != "" || !strings.Contains(log, "3 matches in 10 records") {
			t.Errorf("interrupted: %s, %v; the rest: %s, %v, %s", interrupted, err, rest, restErr, log)
		}
	})
}

func TestSearchMergesTheCountsOfItsSteps(t *testing.T) {
	counts, _ := recordfilter.NewHistogram("$", 1<<20)
	if _, _, _, err := runSearch(t.Context(), &Search{Counts: counts}, "", answerStep); err != nil || len(counts.Values) != 10 {
		t.Errorf("counted %+v, error %v", counts.Counts, err)
	}
	counts, _ = recordfilter.NewHistogram("$", 300)
	if _, _, _, err := runSearch(t.Context(), &Search{Counts: counts}, "", answerStep); !strings.Contains(fmt.Sprint(err), "too many") {
		t.Errorf("with little memory: counted %+v, error %v", counts.Counts, err)
	}
}

func TestSearchFailsIfItHasSkippedRecords(t *testing.T) {
	for _, c := range []struct{ response, text, want string }{
		{`{"done":true,"expired":2}`, "", "2 records expired"},
		{`{"done":true,"undecoded":1}`, "x", "could not decode 1 record"},
		{`{"done":true,"undecoded":1}`, "", "<nil>"}, // an export has such a record as stored
	} {
		_, _, _, err := runSearch(t.Context(), &Search{Text: c.text}, "", func(w http.ResponseWriter, _ *http.Request) error {
			_, err := io.WriteString(w, c.response)
			return err
		})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %s", c.response, err, c.want)
		}
	}
}

func TestSearchFailures(t *testing.T) {
	answer := func(status int, body string) inProcess {
		return func(w http.ResponseWriter, _ *http.Request) error {
			w.WriteHeader(status)
			_, err := io.WriteString(w, body)
			return err
		}
	}
	down := func(http.ResponseWriter, *http.Request) error { return errors.New("connection refused") }
	unreadable := func(w http.ResponseWriter, r *http.Request) error {
		var in searchRequest
		_ = json.NewDecoder(r.Body).Decode(&in)
		return json.NewEncoder(w).Encode(searchAnswer{Cursor: in.Cursor, Scanned: 3, Unreadable: []uint32{2}, Problem: "no leader", PauseMs: 1000})
	}
	for name, c := range map[string]struct {
		fail    inProcess
		atStart bool // otherwise the failure begins after the first step
		lasts   time.Duration
		want    string // in the error
	}{
		"busy":            {fail: answer(429, `{"code":"TooManySearches"}`), atStart: true, lasts: 5 * time.Minute},
		"quota":           {fail: answer(400, `{"code":"LimitExceededException"}`), lasts: 5 * time.Minute},
		"restart":         {fail: down, lasts: 30 * time.Second},
		"proxy":           {fail: answer(502, "<html>"), lasts: 30 * time.Second},
		"failover":        {fail: unreadable, lasts: 30 * time.Second},
		"gone":            {fail: down, lasts: time.Hour, want: "connection refused"},
		"offline shard":   {fail: unreadable, lasts: time.Hour, want: "shardId-000000000002, so matches may be missing: no leader"},
		"wrong endpoint":  {fail: down, atStart: true, lasts: 5 * time.Second, want: "connection refused"},
		"without console": {fail: answer(403, "<AccessDeniedException/>"), atStart: true, lasts: time.Second, want: "--console off"},
		"denied":          {fail: answer(403, `{"code":"AccessDeniedException","message":"no"}`), lasts: time.Second, want: "AccessDeniedException: no"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, steps := time.Now(), 0
			out, _, token, err := runSearch(t.Context(), &Search{}, "", func(w http.ResponseWriter, r *http.Request) error {
				if steps++; (steps > 1 || c.atStart) && time.Since(began) < c.lasts {
					return c.fail(w, r)
				}
				return answerStep(w, r)
			})
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: error %v, want %q", name, err, c.want)
			}
			if err != nil {
				rest, _, _, _ := runSearch(t.Context(), &Search{}, token, answerStep)
				out += rest
			}
			if out != "0123456789" {
				t.Errorf("%s: printed %s", name, out)
			}
		})
	}
	aws := &Search{Client: kinesis.New(kinesis.Options{HTTPClient: inProcess(down)})}
	if err := aws.Run(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "AWS has no search") {
		t.Errorf("AWS: %v", err)
	}
}
