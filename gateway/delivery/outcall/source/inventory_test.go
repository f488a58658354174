package source

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestInventoryDistinguishesAMissingRouteFromAFailure(t *testing.T) {
	failure := errors.New("any other error")
	for _, c := range []struct {
		status int
		body   string
		want   error
	}{
		{200, `{"createdMs":1,"leaseTables":["billing"]}`, nil},
		{200, `<html>`, ErrNoInventory},
		{404, `{"code":"UnknownRoute"}`, ErrNoInventory},
		{400, `{"__type":"UnknownOperationException"}`, ErrNoInventory},
		{501, ``, ErrNoInventory},
		{403, `{"code":"AccessDeniedException","message":"secret"}`, ErrInventoryDenied},
		{404, `{"code":"ResourceNotFoundException","message":"secret"}`, failure},
		{502, `secret`, failure},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || r.URL.Path != "/_shardstream/api/streams/orders/inventory" {
				t.Errorf("a call of %s %s", r.Method, r.URL)
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		s, _ := NewServer(Config{URL: server.URL}).Open("orders")
		inventory, err := s.Inventory(t.Context())
		server.Close()
		if _, ok := errors.AsType[*Error](err); ok && !strings.Contains(err.Error(), "secret") {
			err = failure
		}
		if err != c.want || err == nil && !slices.Equal(inventory.LeaseTables, []string{"billing"}) {
			t.Errorf("%d %s: got %v, %v, want %v", c.status, c.body, inventory, err, c.want)
		}
	}
}

func TestAWSIsRecognizedByItsURL(t *testing.T) {
	for url, want := range map[string]bool{
		"aws": true, "https://vpce-1.kinesis.eu-west-1.vpce.amazonaws.com:443": true, "https://kinesis.eu-west-1.api.aws": true,
		"https://site-a.example:4567": false,
	} {
		if got := (&Server{Config: Config{URL: url, Region: "eu-west-1"}}).IsAWS(); got != want {
			t.Errorf("%s: got %t", url, got)
		}
	}
}

func TestConsumersAndPolicyThroughThePublicAPI(t *testing.T) {
	const arn = "arn:aws:kinesis:eu-west-1:111122223333:stream/orders"
	policy := `{"Policy":"{}"}`
	s := serve(t, func(w http.ResponseWriter, op string, in map[string]any) {
		switch {
		case op == "DescribeStreamSummary":
			_, _ = io.WriteString(w, `{"StreamDescriptionSummary":{"StreamCreationTimestamp":1,"RetentionPeriodHours":24,"StreamARN":"`+arn+`"}}`)
		case op == "GetResourcePolicy" && in["ResourceARN"] == arn:
			_, _ = io.WriteString(w, policy)
			policy = `{"Policy":"{\"Statement\":[]}"}`
		case in["NextToken"] != nil:
			_, _ = io.WriteString(w, `{"Consumers":[{"ConsumerName":"b"},{"ConsumerName":"c","ConsumerStatus":"DELETING"}]}`)
		case in["StreamARN"] == arn:
			_, _ = io.WriteString(w, `{"Consumers":[{"ConsumerName":"a"}],"NextToken":"more"}`)
		}
	})
	for _, hasPolicy := range []bool{false, true} {
		got := s.PublicInventory(t.Context())
		if !slices.Equal(got.FanOutConsumers, []string{"a", "b"}) || got.HasPolicy != hasPolicy || len(got.Hidden) != 4 {
			t.Errorf("got %+v, want HasPolicy %t", got, hasPolicy)
		}
	}
	policy = `{}`
	if got := s.PublicInventory(t.Context()); !slices.Contains(got.Hidden, "policy") || len(got.Hidden) != 5 {
		t.Errorf("without a policy in the response, got %+v", got)
	}
}
