package gateway

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/credentials"
	"shardstream/test/harness/idp"
)

func TestParametersInTheQuery(t *testing.T) {
	r := &roleEnv{issuer: idp.Start(t), other: idp.Start(t)}
	r.file.Store(new(credentials.Set))
	var log logText
	r.env = newEnv(t, func(c *Config, b *fakeBroker) {
		c.Credentials, c.Audit, b.sessionKeys = r.file.Load, audit.Writer(&log), [][]byte{[]byte("first")}
		c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	r.edit()
	const (
		// Fluent Bit 5.1.1 sends this with GET, without a Content-Type, and encodes no value.
		fluentBit = "Version=2011-06-15&Action=%s&RoleSessionName=logs&RoleArn=" + roleARNs + "writer"
		who       = "Action=GetCallerIdentity&Version=2011-06-15"
		put       = "Action=PutMetricData&Version=2010-08-01&Namespace=app&MetricData.member.1.MetricName=M&MetricData.member.1.Value=2"
		issued    = "<SecretAccessKey>"
	)
	token := r.issuer.Token(shopApp, r.fresh())
	ask, proof := fmt.Sprintf(fluentBit, "AssumeRoleWithWebIdentity"), "&WebIdentityToken="+token
	form, half := []string{"Content-Type", "application/x-www-form-urlencoded"}, "&a="+strings.Repeat("a", 8<<10)
	var none signing
	key := func(access, service string, presigned bool) signing {
		return signing{access: access, secret: "s", service: service, query: presigned}
	}
	for i, c := range []struct {
		method, query, body string
		headers             []string
		key                 signing
		want                string // part of the header or the body
	}{
		{"GET", ask + proof, "", []string{"User-Agent", "aws-fluent-bit-plugin"}, none, issued},
		{"GET", ask + proof, "", nil, none, "Cache-Control:[no-store]"},
		{"POST", ask + proof, "", nil, none, issued},
		{"POST", ask + proof, "", form, none, issued},
		{"POST", ask, proof[1:], form, none, issued},
		{"POST", "Policy=x", ask + proof + "&Policy=", form, none, "session policies"},
		{"POST", ask + proof + half, half, form, none, "larger than 16 KiB"},
		{"POST", ask + proof, who, form, none, "<Code>MissingAuthenticationToken<"},
		{"GET", ask + proof + "x", "", nil, none, "InvalidIdentityToken"},
		{"GET", fmt.Sprintf(fluentBit, "AssumeRole"), "", nil, key("FLINK", "sts", false), issued},
		{"GET", who, "", nil, key("FLINK", "sts", true), "user/FLINK<"},
		{"GET", who, "", nil, none, "<Code>MissingAuthenticationToken<"},
		{"GET", who + proof, "", nil, signing{access: "FLINK", secret: "wrong", service: "sts"}, "SignatureDoesNotMatch"},
		{"GET", put, "", nil, key("ADMIN", "monitoring", false), "<PutMetricDataResponse"},
		{"POST", put, "", nil, key("ADMIN", "monitoring", true), "<PutMetricDataResponse"},
		{"GET", put, "", nil, key("FLINK", "monitoring", false), "<Code>AccessDenied<"},
		{"PUT", ask + proof, "", nil, none, "Missing Authentication Token"},
		{"GET", ask + proof, "", []string{"Sec-Fetch-Site", "cross-site"}, none, "Missing Authentication Token"},
		{"GET", who, "{}", []string{"X-Amz-Target", "Kinesis_20131202.ListStreams"}, key("ADMIN", "kinesis", false), "Unable to determine"},
	} {
		request := r.request("", "", []byte(c.body), c.headers...)
		request.Method, request.URL.RawQuery = c.method, c.query
		r.sign = func(request *http.Request) {
			if c.key.region, c.key.at = "eu-west-1", r.clock.now(); c.key.access != "" {
				r.signWith(request, c.key)
			}
		}
		if a := r.do(request); !strings.Contains(fmt.Sprint(a.header, string(a.raw)), c.want) {
			t.Errorf("case %d: %d %.200q, want %s", i, a.status, a.raw, c.want)
		}
	}
	must(t, r.g.Shutdown(t.Context()))
	text := log.String()
	if strings.Contains(text, token[:100]) || !strings.Contains(text, "canonical") || !strings.Contains(text, shopApp) {
		t.Errorf("the logs have the token, or lack the calls: %.2000s", text)
	}
}
