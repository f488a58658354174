package deliveryroles

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func TestSourceStreams(t *testing.T) {
	pages := map[string]string{
		"":       `{"StreamNames":["team-b","secrets"],"HasMoreStreams":true,"NextToken":"second"}`,
		"second": `{"StreamNames":["orders","team-a"],"HasMoreStreams":true}`,
		"team-a": `{"StreamNames":["team-c","team-\u001b"],"HasMoreStreams":false}`,
	}
	var calls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ NextToken, ExclusiveStartStreamName string }
		_ = json.NewDecoder(r.Body).Decode(&in)
		calls.Add(1)
		_, _ = io.WriteString(w, pages[in.NextToken+in.ExclusiveStartStreamName])
	}))
	defer server.Close()
	for _, c := range []struct {
		patterns string
		want     []string
		calls    int32
	}{
		{"orders, team-*", []string{"orders", "team-a", "team-b", "team-c"}, 3},
		{"orders, bills", []string{"bills", "orders"}, 0},
	} {
		calls.Store(0)
		s, err := Parse(t.Context(), []byte(strings.NewReplacer("http://k", server.URL, "orders, team-*", c.patterns).Replace(sourceRoles)), "")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.SourceStreams(t.Context(), lake); err != nil || !slices.Equal(got, c.want) || calls.Load() != c.calls {
			t.Errorf("%s: got %q, %v after %d calls, want %q after %d", c.patterns, got, err, calls.Load(), c.want, c.calls)
		}
		if _, err := s.SourceStreams(t.Context(), billing); !errors.Is(err, ErrRole) {
			t.Errorf("an unknown role: got %v", err)
		}
	}
}
