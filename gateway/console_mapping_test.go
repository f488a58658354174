package gateway

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"shardstream/gateway/access/audit"
)

func TestConsoleChangesAMappingAsLambdaDoes(t *testing.T) {
	const pause, resume = `{"Enabled":false}`, `{"Enabled":true}`
	out := &logText{}
	d := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	d.addMapping()
	d.withSession(&http.Cookie{Name: "none"}, "").expectStatus(401, "PUT mappings/"+mappingID, pause)
	browser := d.withSession(d.as("DAN").signIn("http://balancer"), "proof")
	cases := []struct {
		lists, body string
		denied      bool
	}{
		{"", pause, false},
		{"actions: [GetRecords, 'lambda:GetEventSourceMapping']", pause, true},
		{"actions: ['lambda:UpdateEventSourceMapping']", pause, false},
		{"actions: ['lambda:UpdateEventSourceMapping']", resume, true},
		{"streams: [other]", pause, false}, // the mapping is hidden
	}
	for _, c := range cases {
		d.giveDan(c.lists)
		want := d.forService("lambda", danKey).visit("PUT "+mappingsPath+mappingID, c.body)
		if (want.status == http.StatusForbidden) != c.denied {
			t.Errorf("%+v: %d %s", c, want.status, want.raw)
		}
		browser.expectStatus(want.status, "PUT mappings/"+mappingID, c.body)
		d.as("DAN").expectStatus(want.status, "PUT mappings/"+mappingID, c.body)
	}
	must(t, d.g.Shutdown(t.Context()))
	varying := regexp.MustCompile(`"(time|request|address)":".*?"`)
	counts, total := make(map[string]int), 0
	for line := range strings.Lines(out.String()) {
		if strings.Contains(line, "lambda:UpdateEventSourceMapping") && strings.Contains(line, `"DAN"`) {
			counts[varying.ReplaceAllString(line, "")]++
			total++
		}
	}
	for line, n := range counts {
		if n%3 != 0 {
			t.Errorf("not all three callers got the audit line %s", line)
		}
	}
	if total != 3*len(cases) {
		t.Errorf("audit log:\n%s", out)
	}
}
