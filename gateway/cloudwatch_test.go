package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/test/harness/pack"
)

func TestCloudWatchAndSTS(t *testing.T) {
	registry := prometheus.NewRegistry()
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	form := func(body string, headers ...string) *http.Request {
		return e.request("", "application/x-www-form-urlencoded; charset=utf-8", []byte(body), headers...)
	}
	inJSON := func(op, body string) *http.Request {
		return e.request("GraniteServiceVersion20100801."+op, "application/x-amz-json-1.0", []byte(body))
	}
	inCBOR := func(body string) *http.Request {
		r := e.request("", "application/cbor", []byte(body))
		r.URL.Path = "/service/GraniteServiceVersion20100801/operation/PutMetricData"
		return r
	}
	const (
		who    = "Action=GetCallerIdentity&Version=2011-06-15"
		put    = "Namespace=app&MetricData.member.1.MetricName=M&MetricData.member.1.Value=2&Action=PutMetricData&Version=2010-08-01"
		behind = `{"Namespace":"app","MetricData":[{"MetricName":"MillisBehindLatest","Value":1500,"Dimensions":[
			{"Name":"ShardId","Value":"0"},{"Name":"StreamId","Value":"000000000000:s:1"},{"Name":"WorkerIdentifier","Value":"w"}]}]}`
	)
	for _, c := range []struct {
		key, service string
		request      *http.Request
		status       int
		want         string // part of the header or the body
	}{
		{"ADMIN", "monitoring", form(put + strings.Repeat("&", 20<<10)), 200, "<PutMetricDataResponse "},
		{"ADMIN", "monitoring", inJSON("PutMetricData", behind), 200, "{}"},
		{"ADMIN", "monitoring", inJSON("ListMetrics", "{}"), 400, "X-Amzn-Query-Error:[InvalidAction;Sender]"},
		{"ADMIN", "monitoring", form(pack.Gzip(put), "Content-Encoding", "gzip"), 200, "<PutMetricDataResponse "},
		{"ADMIN", "monitoring", inCBOR("\xa2\x69Namespace\x63app\x6aMetricData\x81\xa2\x6aMetricName\x61M\x65Value\x01"), 200, "Smithy-Protocol:[rpc-v2-cbor]"},
		{"ADMIN", "monitoring", inCBOR("\xa0"), 400, "#MissingRequiredParameterException"},
		{"ADMIN", "kinesis", form(put), 403, "<Code>SignatureDoesNotMatch<"},
		{"ORDERS", "monitoring", form(put), 403, "<Code>AccessDenied<"},
		{"NOTHING", "sts", form(who), 200, "user/nothing</Arn>"},
		{"OTHER", "sts", form(who), 200, "<Arn>arn:aws:iam::222222222222:role/other</Arn><UserId>OTHER</UserId><Account>222222222222<"},
		{"UNKNOWN", "sts", form(who), 403, "<Code>InvalidClientTokenId<"},
		{"ADMIN", "sts", form("Action=GetSessionToken"), 400, "only GetCallerIdentity"},
	} {
		e.sign = func(r *http.Request) {
			e.signWith(r, signing{access: c.key, secret: "s", at: e.clock.now(), service: c.service, region: "eu-west-1"})
		}
		a := e.do(c.request)
		if got := fmt.Sprint(a.header, string(a.raw)); a.status != c.status || !strings.Contains(got, c.want) {
			t.Errorf("got %d %s, want %d %s", a.status, got, c.status, c.want)
		}
	}
	mustShow(t, shown(t, registry, "shardstream_client_behind_seconds"), map[string]float64{"{app,0,s}": 1.5})
	mustShow(t, shown(t, registry, "shardstream_client_values_"), map[string]float64{"total{app,,M,,,,,}": 5})
	e.clock.advance(6 * time.Minute)
	mustShow(t, shown(t, registry, "shardstream_client_behind_"), nil)
}
