package gateway

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
)

// policyWarnings returns the causes that the console shows.
func (e *env) policyWarnings() string {
	e.t.Helper()
	var list struct{ Warnings []permission.PolicyWarning }
	must(e.t, json.Unmarshal(e.expectStatus(200, "GET policy-warnings", "").raw, &list))
	var causes []string
	for _, w := range list.Warnings {
		causes = append(causes, w.Causes...)
	}
	return strings.Join(causes, "\n")
}

func expectAccessWarnings(t *testing.T, registry *prometheus.Registry, source string, want float64) {
	t.Helper()
	if got, found := shown(t, registry, "shardstream_gateway_access_warnings")["{"+source+"}"]; !found || got != want {
		t.Fatalf("the metric of %s is %v, want %v", source, got, want)
	}
}

func TestDenyThatNeverMatchesIsRefusedAndReported(t *testing.T) {
	d := newDenyEnv(t)
	dan := func(rest string) string { return statement("Deny", "DAN", rest) }
	who := func(principal string) string {
		return `{"Effect":"Deny","Action":"*","Resource":"*","Principal":` + principal + `}`
	}
	for _, c := range []struct{ holder, statement, want string }{
		{"orders", dan(on("getrecords", ordersARN)), ""},
		{"orders", dan(on("Get*", "arn:aws-cn:kinesis:cn-north-1:123456789012:stream/ord*")), ""},
		{"orders", dan(on("*", consumerOne)), ""},
		{"orders", dan(on("*", ordersARN+"/consumer/later:*")), ""},
		{"orders", dan(on("*", ordersARN+"/*")), ""},
		{"orders", dan(on("*", arnPrefix+d.ledger)), ""},
		{"orders", dan(on("*", arnPrefix+"channel/c")), ""},
		{"orders", dan(`"Action":"lambda:*","Resource":"arn:aws:lambda:*:*:event-source-mapping:*"`), ""},
		{"orders", who(`"*"`), ""},
		{"orders", who(`{"AWS":"123456789012"}`), ""},
		{"orders", statement("Allow", "EVE", on("GetRecord", ordersARN+"2")), ""},
		{"one", dan(on("GetRecords", consumerOne)), ""},
		{d.ledger, dan(on("DescribeQueue", arnPrefix+d.ledger)), ""},

		{"orders", dan(on("GetRecord", "*")), `Action "kinesis:GetRecord"`},
		{"orders", dan(`"Action":["kinesis:PutRecord","kinesys:*"],"Resource":"*"`), `Action "kinesys:*"`},
		{"orders", dan(on("ListStreams", "*")), "Action"},
		{"orders", dan(on("*", arnPrefix+"stream/order")), "Resource"},
		{"orders", dan(on("*", arnPrefix+"stream/order/consumer/*")), "Resource"},
		{"orders", dan(on("*", "arn:aws:kinesis:eu-west-1:000000000000:stream/orders")), "Resource"},
		{"orders", dan(on("*", ordersARN+"/consumer/one:1")), "Resource"},
		{"orders", dan(on("*", arnPrefix+"queue/other")), "Resource"},
		{"orders", statement("Deny", "DNA", on("*", "*")), "user/DNA"},
		{"orders", who(`{"AWS":"arn:aws:iam::123456789012:users/DAN"}`), "users/DAN"},
		{"orders", who(`{"AWS":"arn:aws:iam::123456789012:role/DAN"}`), "role/DAN"},
		{"orders", who(`{"AWS":"123456789021"}`), "123456789021"},
		{"orders", who(`{"Service":"lambda.amazonaws.com"}`), "Principal"},
		{"orders", statement("Allow", "DAN", `"NotAction":"kinesis:DeleteStrem","Resource":"*"`), "NotAction"},
		{"orders", statement("Allow", "DAN", `"Action":"*","NotResource":"`+ordersARN+`2"`), "NotResource"},
		{"one", dan(on("PutRecord", "*")), "Action"},
		{"one", dan(on("*", ordersARN)), "Resource"},
		{d.ledger, dan(on("DescribeQueue", ordersARN)), "Resource"},
	} {
		arn := cmp.Or(map[string]string{"orders": ordersARN, "one": consumerOne}[c.holder], arnPrefix+c.holder)
		put := d.call("PutResourcePolicy", m{"ResourceARN": arn, "Policy": `{"Statement":` + c.statement + `}`})
		mayMatch := c.want == "" || slices.Contains([]string{"user/DNA", "role/DAN", "123456789021"}, c.want) // such a key may come later
		message, _ := put.body["message"].(string)                                                            // the fake broker refuses every policy of a consumer
		if strings.Contains(message, "statement 1") == mayMatch || !mayMatch && !strings.Contains(message, c.want) {
			t.Errorf("PutResourcePolicy of %s with %s: %s", c.holder, c.statement, put.raw)
		}
		d.setPolicy(c.holder, c.statement) // as an earlier release has stored it
		if got := d.policyWarnings(); !strings.Contains(got, c.want) || c.want == "" && got != "" || strings.Contains(got, "\n") {
			t.Errorf("%s has %s: got %q, want %q", c.holder, c.statement, got, c.want)
		}
		d.setPolicy(c.holder)
	}
}

// An operator must be able to revoke a grant, and to complete a mirror's policy, although a stored Deny has stopped matching.
func TestStoredMistakeBlocksNoChangeOfAPolicy(t *testing.T) {
	d := newDenyEnv(t)
	stale := statement("Deny", "DAN", on("*", ordersARN+"/consumer/gone:1"))
	d.setPolicy("orders", statement("Allow", "EVE", on("Get*", ordersARN)), stale)
	put := func(statements ...string) m {
		return m{"ResourceARN": ordersARN, "Policy": `{"Statement":[` + strings.Join(statements, ",") + `]}`}
	}
	refusal := string(d.call("PutResourcePolicy", put(stale, statement("Deny", "DAN", on("GetRecord", "*")))).raw)
	if !strings.Contains(refusal, "statement 2") || strings.Contains(refusal, "statement 1") {
		t.Errorf("with a stored and a new mistake: %s", refusal)
	}
	d.ok("PutResourcePolicy", put(stale))
	if got := d.policyWarnings(); !strings.Contains(got, "consumer/gone") {
		t.Errorf("the stored mistake has the warning %q", got)
	}
}

func TestPolicyWarningsFollowReloadsAndRestarts(t *testing.T) {
	log, registry := &logText{}, prometheus.NewRegistry()
	d := newDenyEnv(t, func(c *Config, _ *fakeBroker) {
		c.Logger, c.Registerer = slog.New(slog.NewTextHandler(log, nil)), registry
	})
	d.ok("PutResourcePolicy", m{"ResourceARN": ordersARN, "Policy": `{"Statement":` + statement("Deny", "DAN", on("Get*", "*")) + `}`})
	expectAccessWarnings(t, registry, "policies", 0)

	d.giveDan("user: daniel, streams: [orders]")
	expectAccessWarnings(t, registry, "policies", 1)
	if got := d.as("DAN").policyWarnings(); got != "" {
		t.Errorf("a restricted key learns which users exist: %s", got)
	}
	if !strings.Contains(d.policyWarnings(), "user/DAN") || strings.Count(log.String(), "user/DAN") != 1 {
		t.Errorf("the console has %q, and the log:\n%s", d.policyWarnings(), log)
	}

	cfg, restarted := d.g.cfg, prometheus.NewRegistry()
	cfg.Registerer = restarted
	g, err := New(cfg, nil)
	must(t, err)
	defer g.Shutdown(t.Context())
	eventually(t, "a new gateway warns without a request", func() bool { return strings.Count(log.String(), "user/DAN") == 2 })
	expectAccessWarnings(t, restarted, "policies", 1)

	d.giveDan("")
	expectAccessWarnings(t, registry, "policies", 0)
}

func TestCredentialsWarningsReachTheMetricAndTheConsole(t *testing.T) {
	registry := prometheus.NewRegistry()
	d := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	for action, want := range map[string]int{"PutRecord": 1, "GetRecords": 0} {
		set, err := credentials.Parse([]byte(`
keys: [{access-key: ADMIN, secret-key: s}, {access-key: DAN, secret-key: s, streams: [orders]}]
identities: [{role: r, keys: [DAN], actions: [GetRecords], streams: {orders: [` + action + `]}}]`))
		must(t, err)
		d.keys.Store(set)
		expectAccessWarnings(t, registry, "credentials", float64(want))
		for key, want := range map[string]int{"ADMIN": want, "DAN": 0} {
			var list struct{ Credentials []string }
			if err := json.Unmarshal(d.as(key).visit("GET policy-warnings", "").raw, &list); err != nil || len(list.Credentials) != want {
				t.Errorf("with the action %s, %s sees %q: %v", action, key, list.Credentials, err)
			}
		}
	}
}
