package sdk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"time"

	"shardstream/internal/recordfilter"
)

const (
	// stepTimeout allows for an answer of several megabytes on a slow network.
	stepTimeout = time.Minute
	stepRetry   = 250 * time.Millisecond
)

// searchRequest is the body of the console's route POST streams/NAME/search.
type searchRequest struct {
	FromMs   int64    `json:"fromMs,omitempty"`
	ToMs     *int64   `json:"toMs,omitempty"`
	Shards   []uint32 `json:"shards,omitempty"`
	Key      string   `json:"key,omitempty"`
	Text     string   `json:"text,omitempty"`
	Regexp   string   `json:"regexp,omitempty"`
	Where    string   `json:"where,omitempty"`
	Pattern  string   `json:"pattern,omitempty"`
	Sequence string   `json:"sequence,omitempty"`
	Limit    int64    `json:"limit"`
	Whole    bool     `json:"whole"`
	Cursor   []byte   `json:"cursor,omitempty"`
	Order    []byte   `json:"order,omitempty"`
	Invert   bool     `json:"invert,omitempty"`
	CountBy  string   `json:"countBy,omitempty"`
}

// searchAnswer is the response to one step. Cursor and Order are opaque, and the next request returns both to the gateway.
// Unreadable lists the shards that the step could not read, and Problem says why. PauseMs is how long to wait before the next
// step.
type searchAnswer struct {
	Records                                         []searchMatch
	Cursor, Order                                   []byte
	Done                                            bool
	Scanned, ScannedBytes, Total, Shards, Undecoded uint64 // since the start of the search
	Expired                                         uint64 // in this step
	DeletedBeforeMs                                 int64  // only in the first step
	Unreadable                                      []uint32
	Problem                                         string
	Saw, Warnings                                   []string
	PauseMs                                         int
	Counts                                          *recordfilter.Counts // nil unless the request has CountBy
}

type searchMatch struct {
	Shard            uint32
	Sequence, Key    string
	ArrivalMs        int64
	Data             []byte
	Part, ValueIndex *int
	Gzip             bool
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
		FromMs: max(0, s.From.UnixMilli()), Shards: s.Shards, Key: s.Key,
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

// step runs the next step. It repeats the step for GiveUpAfter if the gateway is down, and without a limit if it is busy.
func (s *Search) step(ctx context.Context, in searchRequest) (answer searchAnswer, err error) {
	poll := Poll{
		Interval: stepRetry, GiveUpAfter: s.GiveUpAfter, Reached: s.answered.Load(),
		Warn: func(string) { s.status.Store(new("waiting, because the gateway does not respond")) },
	}
	err = poll.Run(ctx, func() (bool, error) {
		answer = searchAnswer{}
		s.response.Reset()
		err := CallConsoleWithin(ctx, stepTimeout, s.Client, http.MethodPost, "streams/"+url.PathEscape(s.Stream)+"/search", in, &s.response)
		switch {
		case isBusy(err):
			s.status.Store(new("waiting, because the gateway or the quota is busy"))
			return false, nil
		case err == nil && !answer.decode(s.response.Bytes()):
			return false, fmt.Errorf("the endpoint's response is no search result: %w", ErrNoConsole)
		}
		return true, err
	})
	if errors.Is(err, ErrNoConsole) {
		err = fmt.Errorf("%w; with --console off, use 'shardstream tail'", err)
	}
	return answer, err
}

func isBusy(err error) bool {
	failure, ok := errors.AsType[*CallError](err)
	return ok && (failure.Status == http.StatusTooManyRequests || failure.Code == "LimitExceededException" || failure.Code == throttled)
}
