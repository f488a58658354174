package model

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/smithy-go"

	"shardstream/gateway/console/search"
	"shardstream/test/harness/site"
)

// searches looks for records after each step: for all of them, or for those of one key, of one sequence
// number, or since a time.
func searches(w *world) {
	w.guarantee("a search finds each record once, and in the order of its key", func() {
		for _, s := range w.live() {
			if !w.readable(s) || len(s.records) == 0 {
				continue
			}
			random := w.source("search", w.step(), s.name)
			r := search.Request{Limit: 20 + random.IntN(200)}
			one, matches := s.records[random.IntN(len(s.records))], s.records
			switch random.IntN(5) {
			case 0, 1:
				r.Key, matches = one.Key, s.filter(func(m record) bool { return m.Key == one.Key })
			case 2:
				r.Sequence, matches = one.SequenceNumber, []record{one}
			case 3:
				r.FromMs, matches = w.began[one.step].UnixMilli(), s.filter(func(m record) bool { return m.step >= one.step })
			}
			var got, want [][3]string
			for _, m := range matches {
				want = append(want, [3]string{m.Key, m.Value, m.SequenceNumber})
			}
			w.await(func() error {
				for {
					out, err := w.searchStep(admin, s, r)
					if err != nil {
						return err
					}
					for _, m := range out.Records {
						got = append(got, [3]string{m.Key, string(m.Data), m.Sequence})
					}
					if r.Cursor = out.Cursor; out.Problem != "" {
						return errors.New(out.Problem)
					} else if out.Done {
						return nil
					}
				}
			})
			byKey := func(x, y [3]string) int { return strings.Compare(x[0], y[0]) }
			slices.SortStableFunc(got, byKey)
			if slices.SortStableFunc(want, byKey); !slices.Equal(got, want) {
				w.failf("a search in %s for %+v finds %v, want %v", s.name, r.Query, got, want)
			}
			w.meet("search", s, values(matches)...)
		}
	})
}

// searchStep makes one step of a search, signed with an access key.
func (w *world) searchStep(key string, s *stream, r search.Request) (out search.Response, err error) {
	err = w.callAPI(key, s, "search", r, &out)
	return out, err
}

// callAPI posts to a stream's route in the console's API, signed with an access key.
func (w *world) callAPI(key string, s *stream, route string, in, out any) error {
	body, err := json.Marshal(in)
	w.must(err)
	api := w.With(site.Key{ID: key, Secret: key}).API()
	response, err := api.Open(w.t.Context(), "kinesis", http.MethodPost, "/_shardstream/api/streams/"+s.name+"/"+route, nil, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		refusal := &smithy.GenericAPIError{}
		return errors.Join(refusal, json.NewDecoder(response.Body).Decode(refusal))
	}
	return json.NewDecoder(response.Body).Decode(out)
}
