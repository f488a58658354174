package policy

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// byUser returns a put that alice sends over TLS at noon UTC, which is the Unix second 1812110400.
func byUser() Request {
	return Request{
		Principal: "arn:aws:iam::111111111111:user/shop/alice", Account: "111111111111", Action: "kinesis:PutRecord", Resource: orders,
		TLS: true, Source: netip.MustParseAddr("10.1.2.3"), ResourceAccount: "333333333333", Now: time.Date(2027, 6, 4, 12, 0, 0, 7e8, time.UTC),
	}
}

// outcome returns "true" or "false" if an Allow and a Deny agree about a condition, and "unknown" if only
// the Deny applies.
func outcome(t *testing.T, condition string, r Request) (result string, warnings []string) {
	t.Helper()
	with := func(effect string) *Document {
		return parse(t, statementOf(effect, `"*"`, `"*"`, `"*"`, `"Condition":`+condition))
	}
	allows, denies := with("Allow").Evaluate(r) == Allow, with("Deny").Evaluate(r) == Deny
	if allows && !denies {
		t.Errorf("%s lets an Allow apply, but no Deny", condition)
	}
	if result = fmt.Sprint(allows); allows != denies {
		result = "unknown"
	}
	return result, with("Deny").Warnings()
}

func TestConditionsFollowIAM(t *testing.T) {
	changed := func(change func(*Request)) Request { r := byUser(); change(&r); return r }
	from := func(address string) Request {
		return changed(func(r *Request) { r.Source = netip.MustParseAddr(address) })
	}
	as := func(arn string) Request { return changed(func(r *Request) { r.Principal = arn }) }
	user, plain := byUser(), changed(func(r *Request) { r.TLS = false })
	session := as("arn:aws:sts::111111111111:assumed-role/writer/pod-7")
	session.TokenIssued = user.Now.Add(-time.Hour)
	one := func(operator, key, values string) string { return fmt.Sprintf(`{%q:{%q:%s}}`, operator, key, values) }
	name := func(operator, values string) string { return one(operator, "aws:username", values) }
	arn := func(operator, values string) string { return one(operator, "aws:PrincipalArn", values) }
	ip := func(operator, values string) string { return one(operator, "aws:SourceIp", values) }
	now := func(operator, values string) string { return one(operator, "aws:CurrentTime", values) }
	const noon, before, after = `"2027-06-04T12:00:00Z"`, `"2027-06-04T11:59:59Z"`, `"2027-06-04T12:00:01Z"`

	for _, rule := range []struct {
		name         string
		r            Request
		holds, fails []string
	}{
		{
			"strings match exactly, without wildcards", user,
			[]string{name("StringEquals", `"alice"`), name("StringNotEquals", `"Alice"`)},
			[]string{name("StringEquals", `"Alice"`), name("StringEquals", `"al*"`), name("StringEquals", `""`), name("StringNotEquals", `"alice"`)},
		},
		{
			"IgnoreCase ignores case", user,
			[]string{name("StringEqualsIgnoreCase", `"ALICE"`), name("StringNotEqualsIgnoreCase", `"bob"`)},
			[]string{name("StringEqualsIgnoreCase", `"ALIC"`), name("StringNotEqualsIgnoreCase", `"ALICE"`)},
		},
		{
			"Like has wildcards and respects case", user,
			[]string{name("StringLike", `"a?i*"`), name("StringNotLike", `"A*"`)},
			[]string{name("StringLike", `"lic"`), name("StringLike", `"alice?"`), name("StringNotLike", `"*e"`)},
		},
		{
			"one value is enough, and a negated operator must match none", user,
			[]string{name("StringEquals", `[ "bob", "alice" ]`), name("StringNotEquals", `["bob","eve"]`)},
			[]string{name("StringEquals", `["bob","eve"]`), name("StringNotEquals", `["bob","alice"]`)},
		},
		{
			"all keys and all operators must hold", user,
			[]string{
				`{"StringEquals":{"aws:username":"alice","aws:PrincipalType":"User"},"Bool":{"aws:SecureTransport":"true"}}`,
				`{"StringNotEquals":{"aws:username":"bob","aws:PrincipalType":"Account"}}`, `{}`,
			},
			[]string{
				`{"StringEquals":{"aws:username":"alice","aws:PrincipalType":"Account"}}`,
				`{"StringNotEquals":{"aws:username":"bob","aws:PrincipalType":"User"}}`,
				`{"StringEquals":{"aws:username":"alice"},"Bool":{"aws:SecureTransport":"false"}}`,
			},
		},
		{
			"names of keys ignore case", user,
			[]string{one("StringEquals", "AWS:UserName", `"alice"`)},
			[]string{one("Bool", "aws:securetransport", `"false"`)},
		},
		{
			"numbers and Booleans need no quotes", user,
			[]string{one("StringEquals", "aws:PrincipalAccount", `111111111111`), one("Bool", "aws:SecureTransport", `[ true ]`), one("StringEquals", "aws:SecureTransport", `true`)},
			[]string{one("StringEquals", "aws:ResourceAccount", `111111111111`), one("Bool", "aws:SecureTransport", ` false `)},
		},
		{
			"a missing key fails, except for a negated operator", session,
			[]string{name("StringNotEquals", `"alice"`), name("StringNotLike", `"*"`)},
			[]string{name("StringEquals", `""`), name("StringLike", `"*"`)},
		},
		{
			"an access key has no issue time", user,
			[]string{one("Null", "aws:TokenIssueTime", `"true"`), one("DateNotEquals", "aws:TokenIssueTime", noon), one("Null", "aws:username", `false`)},
			[]string{one("Null", "aws:TokenIssueTime", `"false"`), one("DateLessThan", "aws:TokenIssueTime", noon), one("Null", "aws:SourceIp", `true`)},
		},
		{
			"a session has an issue time and no user name", session,
			[]string{one("Null", "aws:TokenIssueTime", `"false"`), one("DateEquals", "aws:TokenIssueTime", `"2027-06-04T11:00:00Z"`), name("Null", `"true"`)},
			[]string{one("Null", "aws:TokenIssueTime", `"true"`), one("DateGreaterThanEquals", "aws:TokenIssueTime", noon), name("Null", `"false"`)},
		},
		{
			"IfExists and ForAllValues hold for a missing key, and ForAnyValue fails", session,
			[]string{name("StringEqualsIfExists", `"bob"`), name("StringNotEqualsIfExists", `"bob"`), name("ForAllValues:StringEquals", `"bob"`)},
			[]string{name("ForAnyValue:StringLike", `"*"`), name("ForAnyValue:StringNotEquals", `"bob"`)},
		},
		{
			"IfExists and the set operators test a key that exists", user,
			[]string{name("StringEqualsIfExists", `"alice"`), name("ForAllValues:StringEquals", `["bob","alice"]`), name("ForAnyValue:StringNotEquals", `"bob"`)},
			[]string{name("StringEqualsIfExists", `"bob"`), name("ForAllValues:StringEquals", `"bob"`), name("ForAnyValue:StringEquals", `"bob"`)},
		},
		{
			"Equals and Like match each part of an ARN", user,
			[]string{
				arn("ArnEquals", `"arn:aws:iam::*:user/shop/*"`), arn("ArnLike", `"arn:aws:iam::111111111111:user/*/al?ce"`), arn("ArnLike", `"*"`),
				arn("ArnNotEquals", `"arn:aws:iam::222222222222:*"`), arn("ArnNotLike", `"arn:aws:iam::*:role/*"`), arn("StringLike", `"arn:*alice"`),
			},
			[]string{arn("ArnLike", `"arn:aws:iam::*:user/shop/Alice"`), arn("ArnNotEquals", `"arn:aws:iam::*:*"`), arn("ArnNotLike", `"arn:*:*:*:*:user/*"`)},
		},
		{
			"a wildcard stays in its part of an ARN", as("arn:aws:iam::111111111111:user/x:222222222222:user/bob"),
			[]string{arn("StringLike", `"arn:aws:iam:*:222222222222:user/bob"`)},
			[]string{arn("ArnLike", `"arn:aws:iam:*:222222222222:user/bob"`)},
		},
		{
			"partitions are equal", as("arn:aws-cn:iam::111111111111:user/alice"),
			[]string{arn("ArnEquals", `"`+alice+`"`), arn("ArnLike", `"arn:aws-*:iam::*:*"`), arn("StringEquals", `"arn:aws-us-gov:iam::111111111111:user/alice"`)},
			nil,
		},
		{
			"a session has the ARN of its role", session,
			[]string{arn("ArnEquals", `"arn:aws:iam::111111111111:role/writer"`), one("StringEquals", "aws:PrincipalType", `"AssumedRole"`)},
			[]string{arn("ArnLike", `"arn:aws:sts::*:assumed-role/*"`)},
		},
		{
			"the root is an account", as("arn:aws:iam::111111111111:root"),
			[]string{one("StringEquals", "aws:PrincipalType", `"Account"`), name("Null", `true`)},
			nil,
		},
		{
			"a direct call without TLS", plain,
			[]string{`{"Bool":{"aws:SecureTransport":"False","aws:PrincipalIsAWSService":"false","aws:ViaAWSService":false}}`},
			[]string{one("BoolIfExists", "aws:SecureTransport", `"true"`), one("Bool", "aws:ViaAWSService", `true`)},
		},
		{
			"IPv4 ranges and addresses", user,
			[]string{ip("IpAddress", `"10.1.2.0/30"`), ip("IpAddress", `"10.1.2.3"`), ip("IpAddress", `"10.9.9.9/8"`), ip("NotIpAddress", `["10.1.2.4/30","::/0"]`)},
			[]string{ip("IpAddress", `"10.1.2.0/31"`), ip("IpAddress", `"10.1.2.0"`), ip("NotIpAddress", `["192.0.2.0/24","10.0.0.0/8"]`)},
		},
		{
			"IPv6 ranges and addresses", from("fd00:a::5%eth0"),
			[]string{ip("IpAddress", `["10.0.0.0/8","FD00:A::/64"]`), ip("IpAddress", `"fd00:a::5"`)},
			[]string{ip("IpAddress", `"fd00:a::6"`), ip("IpAddress", `"0.0.0.0/0"`)},
		},
		{
			"an IPv4-mapped address is an IPv4 address", from("::ffff:10.1.2.3"),
			[]string{ip("IpAddress", `"10.1.0.0/16"`), ip("IpAddress", `"::ffff:10.1.0.0/112"`), ip("IpAddress", `"::ffff:10.1.2.3"`)},
			[]string{ip("NotIpAddress", `"10.1.2.3"`), ip("IpAddress", `"::ffff:10.2.0.0/112"`)},
		},
		{
			"dates compare whole seconds", user,
			[]string{
				now("DateEquals", noon), now("DateNotEquals", after), now("DateLessThan", after), now("DateGreaterThan", before),
				now("DateLessThanEquals", noon), now("DateLessThanEquals", after), now("DateGreaterThanEquals", noon), now("DateGreaterThanEquals", before),
			},
			[]string{
				now("DateEquals", before), now("DateNotEquals", noon), now("DateLessThan", noon), now("DateGreaterThan", noon),
				now("DateLessThanEquals", before), now("DateGreaterThanEquals", after),
			},
		},
		{
			"the forms of dates", user,
			[]string{
				now("DateEquals", `"2027-06-04T14:00+02:00"`), now("DateEquals", `"2027-06-04T07:00:00.000-05:00"`), now("DateEquals", `"1812110400"`),
				one("DateEquals", "aws:EpochTime", `1812110400`), one("DateEquals", "aws:EpochTime", noon), now("DateGreaterThan", `"2027-06-04"`),
			},
			[]string{now("DateEquals", `"2027-06-04"`), now("DateGreaterThan", `"2027-07"`), now("DateGreaterThan", `"2028"`)},
		},
	} {
		for want, conditions := range map[string][]string{"true": rule.holds, "false": rule.fails} {
			for _, condition := range conditions {
				t.Run(rule.name, func(t *testing.T) {
					if got, warnings := outcome(t, condition, rule.r); got != want || warnings != nil {
						t.Errorf("%s is %s, want %s; warnings: %q", condition, got, want, warnings)
					}
				})
			}
		}
	}
}

func TestUnknownConditionsGiveNoRight(t *testing.T) {
	for part, cause := range map[string]string{
		`"StringEquals":{"aws:SourceVpc":"vpc-1"}`:                                `key "aws:SourceVpc" is not supported`,
		`"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}`:                          "not supported",
		`"StringEqualsIfExists":{"aws:PrincipalTag/team":"a"}`:                    "not supported",
		`"Null":{"aws:SourceVpce":"true"}`:                                        "not supported",
		`"NumericLessThan":{"aws:EpochTime":1}`:                                   `operator "NumericLessThan" is not supported`,
		`"NullIfExists":{"aws:username":"true"}`:                                  "not supported",
		`"ForAllValues:ForAnyValue:StringEquals":{"aws:username":"alice"}`:        "not supported",
		`"bool":{"aws:SecureTransport":"false"}`:                                  "not supported",
		`"StringEquals":{"aws:SourceIp":"10.0.0.0/8"}`:                            "cannot test",
		`"ArnLike":{"aws:username":"*"}`:                                          "cannot test",
		`"StringNotEquals":{"aws:username":"${aws:username}"}`:                    "policy variable",
		`"Bool":{"aws:SecureTransport":"no"}`:                                     `value "no" is not valid`,
		`"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:role/team/*"}`:             "a role's path",
		`"Null":{"aws:username":1}`:                                               "not valid",
		`"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*"}`:                         "not valid",
		`"IpAddress":{"aws:SourceIp":["10.0.0.0/8","10.0.0.0/33"]}`:               "not valid",
		`"NotIpAddress":{"aws:SourceIp":"::ffff:10.0.0.0/8"}`:                     "not valid",
		`"NotIpAddress":{"aws:SourceIp":"fe80::1%eth0"}`:                          "not valid",
		`"DateLessThan":{"aws:CurrentTime":"2027-01-01T00:00:00"}`:                "not valid",
		`"DateGreaterThan":{"aws:CurrentTime":"20280101"}`:                        "not valid",
		`"DateLessThan":{"aws:EpochTime":1700000000000}`:                          "not valid",
		`"StringNotEquals":{"aws:username":[]}`:                                   "needs a string",
		`"StringNotEquals":{"aws:username":null}`:                                 "needs a string",
		`"StringEquals":{"aws:username":["alice",null]}`:                          "needs a string",
		`"StringEquals":{"aws:username":[["alice"]]}`:                             "needs a string",
		`"StringEquals":{"aws:username":{}}`:                                      "needs a string",
		`"Bool":{}`:                                                               "has no key",
		`"Bool":null`:                                                             "has no key",
		`"Bool":{"aws:SecureTransport":true},"Bool":{"aws:ViaAWSService":true}`:   "occurs twice",
		`"Bool":{"aws:SecureTransport":false},"B\u006fol":{}`:                     "occurs twice",
		`"Bool":{"aws:SecureTransport":true,"aws:SecureTransport":false}`:         "occurs twice",
		`"Bool":{"aws:SecureTransport":false,"AWS:securetransport":true}`:         "occurs twice",
		`"StringEquals":{"a\nb` + strings.Repeat("c", 5000) + `":"<b>alice</b>"}`: `key "a\nbccc`,
	} {
		got, warnings := outcome(t, "{"+part+"}", byUser())
		if got != "unknown" || len(warnings) != 1 || !strings.Contains(warnings[0], cause) || len(warnings[0]) > 200 {
			t.Errorf("%.100s is %s, with the warnings %q; want unknown and %q", part, got, warnings, cause)
		}
		for name, want := range map[string]string{"alice": "unknown", "bob": "false"} {
			if got, _ := outcome(t, `{`+part+`,"StringLike":{"aws:username":"`+name+`"}}`, byUser()); got != want {
				t.Errorf("%.100s with a test for %s is %s, want %s", part, name, got, want)
			}
		}
	}
	if got, _ := outcome(t, `{"StringEquals":{"aws:SourceVpc":"v","aws:username":"bob"}}`, byUser()); got != "false" {
		t.Errorf("a false key beside an unknown key is %s", got)
	}
}

func TestWarningsAreLimited(t *testing.T) {
	var statements []string
	for range 25 {
		statements = append(statements, statementOf("Allow", `"*"`, `"*"`, `"*"`, `"Condition":null`))
	}
	got := parse(t, statements...).Warnings()
	if len(got) != 11 || got[1] != "statement 2: the Condition is null, so the statement never allows" || got[10] != "and 15 more" {
		t.Errorf("got %q", got)
	}
}

func TestConditionDoesNotNarrowAPrincipal(t *testing.T) {
	d := parse(t, statementOf("Allow", `"*"`, `"kinesis:DescribeQueue"`, `"*"`, `"Condition":{"StringEquals":{"aws:username":"alice"}}`))
	if d.CheckNarrow([]string{"kinesis:DescribeQueue"}) == nil {
		t.Error("CheckNarrow accepts everyone")
	}
}

// FuzzCondition checks that every object of objects parses, because stored policies may have any.
func FuzzCondition(f *testing.F) {
	f.Add(`{"Bool":{"aws:SecureTransport":[true, "x"]},"Null":null}`)
	f.Add(` { "IpAddress" : { "aws:SourceIp" : [ "::1" , 1e3, null ] } } `)
	f.Fuzz(func(t *testing.T, condition string) {
		if json.Unmarshal([]byte(condition), new(map[string]map[string]any)) != nil || strings.Count(condition, "[")+strings.Count(condition, "{") > 1000 {
			return
		}
		if got, warnings := outcome(t, condition, byUser()); got == "unknown" && warnings == nil {
			t.Error("no warning")
		}
	})
}
