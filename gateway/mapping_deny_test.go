package gateway

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

const (
	mappingsPath = "/2015-03-31/event-source-mappings/"
	mappingID    = "00000000-0000-4000-8000-000000000001"
	mappingARN   = "arn:aws:lambda:eu-west-1:123456789012:event-source-mapping:" + mappingID
	newMapping   = `{"FunctionName":"f","StartingPosition":"LATEST","EventSourceArn":"` + ordersARN + `"}`
	rewindBody   = `{"name":"` + mappingID + `","to":"trim-horizon","dryRun":true}`
)

// lambdaCalls has a request and a body for each operation on the mapping of addMapping.
var lambdaCalls = map[string][2]string{
	"CreateEventSourceMapping": {"POST " + mappingsPath, newMapping},
	"ListEventSourceMappings":  {"GET " + mappingsPath},
	"GetEventSourceMapping":    {"GET " + mappingsPath + mappingID},
	"UpdateEventSourceMapping": {"PUT " + mappingsPath + mappingID, `{"Enabled":false}`},
	"DeleteEventSourceMapping": {"DELETE " + mappingsPath + mappingID},
	"ListTags":                 {"GET /2017-03-31/tags/" + url.QueryEscape(mappingARN)},
	"TagResource":              {"POST /2017-03-31/tags/" + url.QueryEscape(mappingARN), "{}"},
	"UntagResource":            {"DELETE /2017-03-31/tags/" + url.QueryEscape(mappingARN)},
}

// addMapping gives "orders" a mapping. The fake broker refuses all changes of it.
func (d *denyEnv) addMapping() {
	settings := &pb.MappingSettings{Function: "f", Region: "eu-west-1", BatchSize: 100, Lanes: 1, MaxRetries: -1, MaxAgeS: -1}
	d.broker.editStream(d.id, func(s *pb.Stream) { s.Mappings = []*pb.Mapping{{Id: mappingID, Version: 1, Settings: settings}} })
}

// forService returns a copy of e that signs for a service.
func (e *env) forService(service string, key signing) *env {
	o := *e
	o.sign = func(r *http.Request) {
		key.service, key.region, key.at = service, "eu-west-1", e.clock.now()
		e.signWith(r, key)
	}
	return &o
}

func (e *env) callLambda(key signing, op string) answer {
	return e.forService("lambda", key).visit(lambdaCalls[op][0], lambdaCalls[op][1])
}

var danKey = signing{access: "DAN", secret: "s"}

func TestDenyCoversMappings(t *testing.T) {
	d := newDenyEnv(t)
	d.addMapping()
	const existing = "Get Update Delete ListTags TagResource UntagResource list row rewind"
	for deny, want := range map[string]string{
		`"Action":"*","Resource":"*"`:                         "Create " + existing,
		`"Action":"lambda:*","Resource":"` + ordersARN + `"`:  "Create " + existing,
		`"Action":"lambda:*","Resource":"` + mappingARN + `"`: existing,
		`"Action":"lambda:Update*","Resource":"*"`:            "Update rewind",
		`"Action":"lambda:*","Resource":"` + ordersARN + `2"`: "",
		on("GetRecords", ordersARN):                           "Create rewind",
		on("PutRecord", ordersARN):                            "",
	} {
		d.setPolicy("orders", statement("Deny", "DAN", deny))
		var denied []string
		note := func(name string, refused bool) {
			if refused {
				denied = append(denied, strings.TrimSuffix(name, "EventSourceMapping"))
			}
		}
		for _, op := range []string{
			"CreateEventSourceMapping", "GetEventSourceMapping", "UpdateEventSourceMapping", "DeleteEventSourceMapping",
			"ListTags", "TagResource", "UntagResource",
		} {
			note(op, strings.Contains(string(d.callLambda(danKey, op).raw), "explicit deny"))
		}
		note("list", !strings.Contains(string(d.callLambda(danKey, "ListEventSourceMappings").raw), mappingID))
		note("row", !strings.Contains(string(d.as("DAN").visit("GET consumers", "").raw), mappingID))
		note("rewind", d.as("DAN").visit("POST consumers/rewind", rewindBody).status == http.StatusForbidden)
		if got := strings.Join(denied, " "); got != want {
			t.Errorf("%s denies %q, want %q", deny, got, want)
		}
	}

	// No statement reveals a mapping to a key whose lists lack the stream.
	d.giveDan("streams: [other]")
	for _, effect := range []string{"Allow", "Deny"} {
		d.setPolicy("orders", statement(effect, "DAN", `"Action":"*","Resource":"*"`))
		if a := d.callLambda(danKey, "GetEventSourceMapping"); a.status != http.StatusNotFound {
			t.Errorf("%s: %d %s", effect, a.status, a.raw)
		}
	}
}

func TestDenyNamesEarlierDeliveries(t *testing.T) {
	for statement, want := range map[string]string{
		statement("Deny", "DAN", on("GetRecords", "*")):                "channel/c event-source-mapping:" + mappingID,
		statement("Deny", "DAN", `"Action":"lambda:*","Resource":"*"`): "event-source-mapping:" + mappingID,
		statement("Deny", "DAN", on("PutRecord", "*")):                 "",
		statement("Allow", "DAN", on("GetRecords", "*")):               "",
	} {
		log := &logText{}
		d := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Logger = slog.New(slog.NewJSONHandler(log, nil)) })
		d.addMapping()
		d.ok("PutResourcePolicy", m{"ResourceARN": ordersARN, "Policy": `{"Statement":` + statement + `}`})
		_, rest, _ := strings.Cut(log.String(), `"delivering":"`)
		if got, _, _ := strings.Cut(rest, `"`); got != want {
			t.Errorf("%s: the log names %q, want %q", statement, got, want)
		}
	}
}
