package gateway

import (
	"strings"
	"testing"
)

func TestOpenAPIRefusesForeignPages(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.CORSOrigins, c.ConsoleHosts = []string{"https://listed.example"}, []string{"ours.example"}
	})
	const form = "application/x-www-form-urlencoded"
	for _, call := range []struct{ target, contentType, body string }{
		{"Kinesis_20131202.ListStreams", "application/x-amz-json-1.1", "{}"},
		{"DynamoDB_20120810.DescribeTable", "application/x-amz-json-1.0", "{}"},
		{"", form, "Action=GetCallerIdentity&Version=2011-06-15"},
		{"", form, "Action=PutMetricData&Version=2010-08-01"},
	} {
		send := func(host, origin string) answer {
			return e.visit("POST /", call.body,
				"X-Amz-Target", call.target, "Content-Type", call.contentType, "Host", host, "Origin", origin)
		}
		served := send("localhost", "").status
		for _, c := range []struct {
			host, origin string
			refused      bool
		}{
			{"kinesis.test.svc.cluster.local", "", false},
			{"localhost", "http://localhost:5173", false},
			{"localhost", "http://app.localhost", false},
			{"localhost", "http://[::1]:3000", false},
			{"localhost", "http://192.168.1.5:5173", false},
			{"localhost", "https://listed.example", false},
			{"localhost", "file://", false},
			{"ours.example", "http://Ours.example", false},
			{"203.0.113.5:4567", "http://203.0.113.5", false},
			{"localhost", "http://203.0.113.5", true},
			{"page.example:4567", "http://page.example:4567", true},
			{"localhost", "https://localhost.page.example", true},
			{"localhost", "http://a{b.page.example", true},
			{"page.example", "null", true},
		} {
			a := send(c.host, c.origin)
			refused := a.status == 403 && strings.Contains(string(a.raw), "--cors-origin")
			if refused != c.refused || !refused && a.status != served {
				t.Errorf("%v, %+v: %d %s", call, c, a.status, a.raw)
			}
		}
	}
	newSignedEnv(t).expectStatus(200, "POST /", "{}", "Origin", "https://page.example",
		"X-Amz-Target", "Kinesis_20131202.ListStreams", "Content-Type", "application/x-amz-json-1.1")
}

func TestOpenAPIRefusesGetsOfReboundPages(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.ConsoleHosts = []string{"ours.example"} })
	const list = "GET /2015-03-31/event-source-mappings"
	e.expectStatus(403, list, "", "Host", "page.example:4567", "Accept-Language", "en")
	e.expectStatus(200, list, "", "Host", "kinesis.test.svc.cluster.local")
	for _, host := range []string{"localhost:4567", "192.168.1.5:4567", "Ours.example"} {
		e.expectStatus(200, list, "", "Host", host, "Accept-Language", "en")
	}
}
