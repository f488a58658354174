package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"time"

	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

const (
	// stepTimeout allows for an answer of several megabytes on a slow network.
	stepTimeout = time.Minute
	// firstAttempts limits the attempts at an endpoint that has never answered, which is probably wrong.
	firstAttempts = 3
)

// searchRequest is the body of the console's route POST streams/NAME/search.
type searchRequest struct {
	FromMs    int64    `json:"fromMs,omitempty"`
	ToMs      *int64   `json:"toMs,omitempty"`
	Shards    []uint32 `json:"shards,omitempty"`
	Key       string   `json:"key,omitempty"`
	AllShards bool     `json:"allShards"` // without it, a gateway of 1.4.0 reads only the shards of the key's hash
	Text      string   `json:"text,omitempty"`
	Regexp    string   `json:"regexp,omitempty"`
	Where     string   `json:"where,omitempty"`
	Pattern   string   `json:"pattern,omitempty"`
	Sequence  string   `json:"sequence,omitempty"`
	Limit     int64    `json:"limit"`
	Whole     bool     `json:"whole"`
	Cursor    []byte   `json:"cursor,omitempty"`
	Order     []byte   `json:"order,omitempty"`
	Invert    bool     `json:"invert,omitempty"`
	CountBy   string   `json:"countBy,omitempty"`
}

type searchAnswer struct {
	Records                                         []searchMatch
	Cursor, Order                                   []byte
	Done                                            bool
	Scanned, ScannedBytes, Total, Shards, Undecoded uint64 // since the start of the search
	Expired                                         uint64 // in this step
	Unreadable                                      []uint32
	Problem                                         string
	Saw, Warnings                                   []string
	PauseMs                                         int
	Inverted                                        bool
	Counts                                          *recordfilter.Counts // nil if the gateway returns the records instead, as 1.4.0 does
}

type searchMatch struct {
	Shard         uint32
	Sequence, Key string
	ArrivalMs     int64
	Data          []byte
	Part          *int
	Gzip          bool
}

// matches returns how many records have matched in the step.
func (a searchAnswer) matches() int64 {
	if a.Counts != nil {
		return a.Counts.Records
	}
	return int64(len(a.Records))
}

// request returns the request for the step at a cursor. found is the number of matches in the earlier steps.
func (s *Search) request(cursor, order []byte, found int64) searchRequest {
	r := searchRequest{
		FromMs: max(0, s.From.UnixMilli()), Shards: s.Shards, Key: s.Key, AllShards: true,
		Text: s.Text, Regexp: s.Regexp, Where: s.Where, Pattern: s.Pattern, Sequence: s.Sequence, Invert: s.Invert,
		Limit: math.MaxInt32, Whole: true, Cursor: cursor, Order: order,
	}
	if !s.Until.IsZero() {
		r.ToMs = new(max(0, s.Until.UnixMilli()))
	}
	if s.Count > 0 {
		r.Limit = min(r.Limit, s.Count-found)
	}
	if s.Counts != nil {
		r.CountBy = s.Counts.Field()
	}
	return r
}

// patience is how long a failed step is repeated.
type patience int

const (
	noPatience patience = iota
	whileDown           // until GiveUpAfter has passed
	whileBusy           // for ever
)

// step runs the next step, and repeats it while the gateway is busy or down.
func (s *Search) step(ctx context.Context, in searchRequest) (searchAnswer, error) {
	backoff := wait.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	pause, heard, reached := backoff.First, time.Now(), s.answered.Load()
	for attempt := 1; ; attempt++ {
		answer, patience, err := s.tryStep(ctx, in)
		switch {
		case err == nil:
			return answer, nil
		case ctx.Err() != nil:
			return answer, ctx.Err()
		case patience == whileBusy:
			heard, reached = time.Now(), true
			s.status.Store(new("waiting, because the gateway or the quota is busy"))
		case patience == noPatience || time.Since(heard) > s.GiveUpAfter || !reached && attempt == firstAttempts:
			return answer, err
		default:
			s.status.Store(new("waiting, because the gateway does not respond"))
		}
		if err := wait.For(ctx, pause); err != nil {
			return answer, err
		}
		pause = backoff.Next(pause)
	}
}

func (s *Search) tryStep(ctx context.Context, in searchRequest) (answer searchAnswer, _ patience, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	request, err := consoleRequest(ctx, s.Client.Options(), http.MethodPost, "streams/"+url.PathEscape(s.Stream)+"/search", in)
	if err != nil {
		return answer, noPatience, err
	}
	response, err := s.Client.Options().HTTPClient.Do(request)
	if err != nil {
		return answer, whileDown, PlainError(err)
	}
	defer response.Body.Close()
	buffer := &s.response
	buffer.Reset()
	buffer.Grow(int(min(max(response.ContentLength, 0), maxConsoleAnswer)) + bytes.MinRead)
	if _, err := buffer.ReadFrom(io.LimitReader(response.Body, maxConsoleAnswer)); err != nil {
		return answer, whileDown, fmt.Errorf("the gateway's response broke off: %w", err)
	}
	body := buffer.Bytes()
	if response.StatusCode == http.StatusOK && answer.decode(body) == nil && (answer.Done || len(answer.Cursor) > 0) {
		if in.Invert && !answer.Inverted {
			return answer, noPatience, errors.New("this gateway can't invert a search: upgrade it, or use 'shardstream tail --no-follow --invert'")
		}
		return answer, noPatience, nil
	}
	var failure struct{ Code, Message string }
	_ = json.Unmarshal(body, &failure) // a proxy responds in another form
	err = fmt.Errorf("%s: %s", failure.Code, text.Printable([]byte(failure.Message)))
	switch status := response.StatusCode; {
	case status == http.StatusTooManyRequests || failure.Code == "LimitExceededException" || failure.Code == "ProvisionedThroughputExceededException":
		return answer, whileBusy, err
	case status >= http.StatusInternalServerError:
		if failure.Code == "" {
			err = fmt.Errorf("the endpoint responds with %s", response.Status)
		}
		return answer, whileDown, err
	case failure.Code == "":
		err = fmt.Errorf("the endpoint has no search (%s): it runs with --console off, or is not Shardstream; 'shardstream tail' needs only the Kinesis API", response.Status)
	default:
		return answer, noPatience, explainResponse(err, failure.Code, response)
	}
	if s.answered.Load() { // a load balancer has chosen another gateway
		return answer, whileDown, err
	}
	return answer, noPatience, err
}
