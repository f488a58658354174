package gateway

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

const (
	unlessTLS = `{"Bool":{"aws:SecureTransport":"false"}}`
	unlessVPC = `{"StringNotEquals":{"aws:SourceVpc":"vpc-1"}}`
)

func forAll(effect, action, condition string) string {
	return `{"Effect":"` + effect + `","Principal":"*",` + on(action, "*") + `,"Condition":` + condition + `}`
}

// overTLS opens a port with TLS, and returns copies of e that call it over HTTP/1.1 and HTTP/2.
func (e *env) overTLS() (http1, http2 *env) {
	e.t.Helper()
	donor := httptest.NewTLSServer(nil) // has a certificate for loopback, and a client that trusts it
	trust := donor.Client().Transport.(*http.Transport).TLSClientConfig
	donor.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(e.t, err)
	go func() { _ = e.g.Serve(l, &tls.Config{Certificates: donor.TLS.Certificates}) }() // ends with the gateway
	client := func(h2 bool) *env {
		tr := &http.Transport{Protocols: new(http.Protocols), TLSClientConfig: &tls.Config{RootCAs: trust.RootCAs}}
		tr.Protocols.SetHTTP1(!h2)
		tr.Protocols.SetHTTP2(h2)
		e.t.Cleanup(tr.CloseIdleConnections)
		o := *e
		o.url, o.http = "https://"+l.Addr().String(), &http.Client{Transport: tr}
		return &o
	}
	return client(false), client(true)
}

// checkPuts checks the status of puts on each path of the transport. The headers claim TLS and another address.
func (e *env) checkPuts(name string, http2 *env, want int) {
	e.t.Helper()
	const put = `{"StreamName":"orders","PartitionKey":"k","Data":"eA=="}`
	claims := []string{"X-Forwarded-Proto", "https", "X-Forwarded-For", "192.0.2.7", "Forwarded", "for=192.0.2.7;proto=https"}
	request := func() *http.Request {
		return e.request("Kinesis_20131202.PutRecord", "application/x-amz-json-1.1", []byte(put), claims...)
	}
	check := func(path string, a answer) {
		e.t.Helper()
		if a.status != 200 && !strings.Contains(string(a.raw), kinesis.CodeAccessDenied) || (a.status == 200) != (want == 200) {
			e.t.Errorf("%s, %s: %d %s, want %d", name, path, a.status, a.raw, want)
		}
	}
	e.http.CloseIdleConnections() // net/http keeps a connection that it has taken over
	check("quick path", e.do(request()))
	chunked := request()
	chunked.ContentLength = -1
	check("net/http", e.do(chunked))
	check("HTTP/2", http2.do(request()))
	check("console", e.visit("POST kinesis/PutRecord", put, claims...))
}

func TestDenyUnlessTLS(t *testing.T) {
	d := newDenyEnv(t)
	http1, http2 := d.overTLS()
	d.ok("PutResourcePolicy", m{"ResourceARN": ordersARN, "Policy": `{"Statement":` + forAll("Deny", "*", unlessTLS) + `}`})
	http1.checkPuts("with TLS", http2, 200)
	d.checkPuts("without TLS", d.overH2C(), 403)

	// The client of HTTP/2 chooses the scheme that it sends.
	liar := d.overH2C()
	liar.url = strings.Replace(d.url, "http:", "https:", 1)
	liar.http.Transport.(*http.Transport).DialTLSContext = new(net.Dialer).DialContext
	if a := liar.call("PutRecord", m{"StreamName": "orders", "PartitionKey": "k", "Data": "eA=="}); a.body["__type"] != kinesis.CodeAccessDenied {
		t.Errorf("the scheme https without TLS: %d %s", a.status, a.raw)
	}

	for op, in := range map[kinesis.Op]m{
		kinesis.SubscribeToShard:    {"ConsumerARN": consumerOne},
		kinesis.ReceiveQueueRecords: {"QueueARN": arnPrefix + d.ledger, "Limit": 0},
		kinesis.CreateChannel:       {"StreamConfigurationList": []m{{"StreamARN": ordersARN}}},
		kinesis.UpdateChannel:       {"ChannelARN": arnPrefix + "channel/c"},
	} {
		if !d.denies(op, in) || http1.call(string(op), in).body["__type"] == kinesis.CodeAccessDenied {
			t.Errorf("%s does not inherit the stream's condition", op)
		}
	}

	d.ok("DeleteResourcePolicy", m{"ResourceARN": ordersARN}) // the operator needs no TLS
	d.checkPuts("without a policy", d.overH2C(), 200)
}

func TestSourceAddressIsThatOfTheConnection(t *testing.T) {
	d := newDenyEnv(t)
	d.giveDan("actions: []")
	dan := d.as("DAN")
	http1, http2 := dan.overTLS()
	for addresses, want := range map[string]int{"127.0.0.0/8": 200, "192.0.2.0/24": 403} {
		d.setPolicy("orders", forAll("Allow", "PutRecord",
			`{"IpAddress":{"aws:SourceIp":"`+addresses+`"},"StringEquals":{"aws:username":"DAN","aws:ResourceAccount":"123456789012"}}`))
		dan.checkPuts(addresses, dan.overH2C(), want)
		http1.checkPuts(addresses+" with TLS", http2, want)
	}
}

func TestSubscriptionEndsWithItsTime(t *testing.T) {
	gatewayAhead = 24 * time.Hour // the cluster's clock counts
	defer func() { gatewayAhead = 0 }()
	for _, holder := range []string{"orders", "one"} {
		t.Run(holder, func(t *testing.T) {
			d := newDenyEnv(t)
			end := d.clock.now().Add(time.Minute).Format(time.RFC3339)
			d.setPolicy(holder, forAll("Deny", "SubscribeToShard", `{"DateGreaterThan":{"aws:CurrentTime":"`+end+`"}}`))
			d.put("orders", "k", "before")
			s := d.as("DAN").subscribe(consumerOne, shard0, "TRIM_HORIZON", nil)
			s.delivers("before")
			d.clock.advance(2 * time.Minute)
			d.put("orders", "k", "after")
			s.endsWithoutRecords(t)
		})
	}
}

func TestDeletionEndsNoConditionalDeny(t *testing.T) {
	const now, later = `{"DateLessThan":{"aws:CurrentTime":"2030-01-01"}}`, `{"DateGreaterThan":{"aws:CurrentTime":"2030-01-01"}}`
	d := newDenyEnv(t)
	deleteStream, deregister := m{"StreamName": "orders", "StreamId": "?"}, m{"ConsumerARN": consumerOne, "StreamId": "?"}
	d.giveDan("actions: [Delete*, Deregister*, Create*, Register*]")
	if d.denies(kinesis.DeleteStream, deleteStream) || d.denies(kinesis.DeregisterStreamConsumer, deregister) {
		t.Fatal("DAN may not delete without a policy")
	}
	for _, user := range []string{"DAN", "EVE"} {
		d.setPolicy("orders", statement("Deny", user, on("GetRecords", "*")+`,"Condition":`+later))
		if !d.denies(kinesis.DeleteStream, deleteStream) {
			t.Errorf("DAN can end a Deny for %s that applies later", user)
		}
	}
	d.setPolicy("orders", forAll("Deny", "RegisterStreamConsumer", now))
	d.setPolicy("one", statement("Deny", "EVE", on("SubscribeToShard", "*")))
	if !d.denies(kinesis.DeregisterStreamConsumer, deregister) {
		t.Error("DAN can delete a consumer with a Deny now, and register it again later")
	}
}

func TestUnknownConditionIsReported(t *testing.T) {
	var log logText
	d := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	logged := func(resource string, want int) {
		t.Helper()
		line := `resource=` + resource + ` cause="statement 1: the key \"aws:SourceVpc\" is not supported`
		if got := strings.Count(log.String(), line); got != want {
			t.Errorf("%d warnings of %s, want %d:\n%s", got, resource, want, log.String())
		}
	}
	deny := forAll("Deny", "*", unlessVPC)
	d.setPolicy("one", deny)
	d.setPolicy(d.ledger, deny)
	d.ok("PutResourcePolicy", m{"ResourceARN": ordersARN, "Policy": `{"Statement":[` + deny + `]}`})
	logged("stream/orders", 1)
	for _, region := range []string{"eu-west-1", "us-east-2"} {
		e := *d.env
		e.sign = func(r *http.Request) {
			e.signWith(r, signing{access: "DAN", secret: "s", at: e.clock.now(), service: "kinesis", region: region})
		}
		for op, in := range map[string]m{
			"ListShards": {"StreamName": "orders"}, "SubscribeToShard": {"ConsumerARN": consumerOne}, "DescribeQueue": {"QueueARN": arnPrefix + d.ledger},
		} {
			if a := e.call(op, in); a.body["__type"] != kinesis.CodeAccessDenied {
				t.Errorf("%s: %d %s", op, a.status, a.raw)
			}
		}
	}
	for _, resource := range []string{"stream/orders", "stream/orders/consumer/one", d.ledger} {
		logged(resource, 1)
	}

	shown := func(user string) (resources []string) {
		var list struct{ Warnings []permission.PolicyWarning }
		must(t, json.Unmarshal(d.as(user).expectStatus(200, "GET policy-warnings", "").raw, &list))
		for _, w := range list.Warnings {
			if w.Stream != "orders" || len(w.Causes) != 1 || !strings.Contains(w.Causes[0], "aws:SourceVpc") {
				t.Errorf("wrong warning: %v", w)
			}
			resources = append(resources, w.Resource)
		}
		return resources
	}
	if got, want := strings.Join(shown("ADMIN"), " "), ordersARN+" "+consumerOne+" "+arnPrefix+d.ledger; got != want {
		t.Errorf("the operator, whom the Deny covers too, sees %q, want %q", got, want)
	}
	d.setPolicy("orders", forAll("Allow", "*", unlessVPC))
	d.broker.editStream(d.id, func(s *pb.Stream) { s.Consumers[0].Policy = `{"Statement":` + forAll("Deny", "*", unlessTLS) + `}` })
	for lists, want := range map[string]int{"actions: [GetResourcePolicy]": 1, "actions: [Describe*, List*]": 0, "streams: [other]": 0} {
		if d.giveDan(lists); len(shown("DAN")) != want {
			t.Errorf("a key with %s sees %q", lists, shown("DAN"))
		}
	}
	logged("stream/orders", 2)
}
