package gateway

import (
	"net/http"
	"testing"
	"time"
)

const replayedID = "0aeb535d-e3bb-4db2-be2a-5b8106387fd2"

// recorded returns a copy of e whose equal requests are replays: they have the same time, host and
// invocation id. Without signsID, it adds the SDK's headers after signing, as boto3 does.
func (e *env) recorded(signsID, presigned bool) *env {
	o, at := *e, e.clock.now()
	o.sign = func(r *http.Request) {
		identify := func() {
			if r.Header.Get("Amz-Sdk-Invocation-Id") == "" {
				r.Header.Set("Amz-Sdk-Invocation-Id", replayedID)
			}
			if r.Header.Get("Amz-Sdk-Request") == "" {
				r.Header.Set("Amz-Sdk-Request", "attempt=1")
			}
		}
		if r.Host = "balancer"; signsID {
			identify()
		}
		e.signWith(r, signing{access: "ADMIN", secret: "s", at: at, service: "kinesis", region: "eu-west-1", query: presigned})
		identify()
	}
	return &o
}

func TestReplayedPut(t *testing.T) {
	e := newSignedEnv(t)
	other := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Cluster, c.Data = e.broker, e.broker.data }).overH2C()
	for name, c := range map[string]struct {
		signsID, presigned bool
		second             []string // headers of the second request
		want               string
	}{
		"replay":           {signsID: true, want: "x"},
		"replay-padded-id": {signsID: true, second: []string{"Amz-Sdk-Invocation-Id", " " + replayedID}, want: "x"},
		"equal-call":       {signsID: true, second: []string{"Amz-Sdk-Invocation-Id", "1" + replayedID[1:]}, want: "x x"},
		"unsigned-id":      {want: "x x"},
		"presigned":        {signsID: true, presigned: true, want: "x x"},
	} {
		e.create(name, 1)
		in := m{"StreamName": name, "PartitionKey": "k", "Data": []byte("x")}
		e.recorded(c.signsID, c.presigned).ok("PutRecord", in)
		a := other.recorded(c.signsID, c.presigned).call("PutRecord", in, c.second...)
		got := dataOf(t, e.read(e.iterator(name, "shardId-000000000000", "TRIM_HORIZON", nil), nil))
		if a.status != 200 || got != c.want {
			t.Errorf("%s: %d %s; stored %q, want %q", name, a.status, a.raw, got, c.want)
		}
	}
}

func TestReplayedChange(t *testing.T) {
	const text = "The signature of this request was already used. Sign the request again."
	e := newSignedEnv(t)
	sdk, boto, in := e.recorded(true, false), e.recorded(false, false), m{"StreamName": "s"}
	for _, client := range []*env{sdk, boto, boto} { // equal calls of boto3 have the same signature
		client.ok("ListStreams", m{})
		if a := client.call("DeleteStream", in); a.body["__type"] != "ResourceNotFoundException" {
			t.Fatalf("%s", a.raw)
		}
	}
	e.create("s", 1)
	sdk.call("DeleteStream", in).mustBe(t, 503, "ServiceUnavailable", text)
	e.clock.advance(6 * time.Second)
	boto.call("DeleteStream", in).mustBe(t, 503, "ServiceUnavailable", text)
	sdk.ok("ListStreams", m{})
	if a := sdk.call("DeleteStream", in, "Amz-Sdk-Request", "attempt=2"); a.status != 200 {
		t.Errorf("a signed retry: %s", a.raw)
	}
}

// TestReplayedRetryOnAuto pads the invocation id of a signed retry, which keeps the signature valid.
func TestReplayedRetryOnAuto(t *testing.T) {
	e := newSignedEnv(t).overH2C()
	id := e.create("s", 2)
	e.broker.switchDistribution(id)
	for _, invocation := range []string{replayedID, " " + replayedID} {
		e.recorded(true, false).call("PutRecord", m{"StreamName": "s", "Data": []byte("x")},
			"Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", "attempt=2")
	}
	if got := e.broker.logged(id, 0) + e.broker.logged(id, 1); got != "x" {
		t.Errorf("stored %q, want x", got)
	}
}

func TestReplayedReceive(t *testing.T) {
	q := &queueEnv{}
	q.start(newSignedEnv(t, q.configure)).store("a")
	sdk, boto, in := q.recorded(true, false), q.recorded(false, false), m{"QueueARN": testQueue}
	for _, op := range []string{receiveOp, "ReceiveDeadLetterQueueRecords"} {
		for _, client := range []*env{sdk, boto, boto} {
			q.grant("0/0")
			q.delivers(client.call(op, in), "a", "")
		}
		q.grant("0/0")
		if a := sdk.call(op, in); a.status != 503 {
			t.Fatalf("replay of %s: %d %s", op, a.status, a.raw)
		}
		q.delivers(sdk.call(op, in, "Amz-Sdk-Request", "attempt=2"), "a", "")
		q.clock.advance(6 * time.Second)
		if a := boto.call(op, in); a.status != 503 {
			t.Fatalf("late replay of %s: %d %s", op, a.status, a.raw)
		}
	}
}
