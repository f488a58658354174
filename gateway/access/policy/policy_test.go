package policy

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const (
	alice  = "arn:aws:iam::111111111111:user/alice"
	bob    = "arn:aws:iam::222222222222:user/bob"
	orders = "arn:aws:kinesis:us-east-1:111111111111:stream/orders"
)

func parse(t *testing.T, statements ...string) *Document {
	t.Helper()
	d, err := Parse(`{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func statementOf(effect, principal, action, resource string, more ...string) string {
	s := fmt.Sprintf(`{"Effect":%q,"Principal":%s,"Action":%s,"Resource":%s`, effect, principal, action, resource)
	for _, m := range more {
		s += "," + m
	}
	return s + "}"
}

// TestEvaluate checks for each policy whether alice may call PutRecord on orders.
func TestEvaluate(t *testing.T) {
	const all, put, stream = `"*"`, `"kinesis:PutRecord"`, `"` + orders + `"`
	const condition = `"Condition":{"StringEquals":{"aws:SourceVpc":"v"}}`
	list := func(s ...string) string { return "[" + strings.Join(s, ",") + "]" }
	aws := func(s string) string { return `{"AWS":` + s + `}` }
	for _, c := range []struct {
		name string
		want Decision
		in   []string
	}{
		{"everyone", Allow, []string{statementOf("Allow", all, put, stream)}},
		{"everyone of AWS", Allow, []string{statementOf("Allow", aws(all), put, stream)}},
		{"her ARN", Allow, []string{statementOf("Allow", aws(`"`+alice+`"`), put, stream)}},
		{"her ARN in a list", Allow, []string{statementOf("Allow", aws(list(`"`+bob+`"`, `"`+alice+`"`)), put, stream)}},
		{"her account", AllowAccount, []string{statementOf("Allow", aws(`"111111111111"`), put, stream)}},
		{"her account's root", AllowAccount, []string{statementOf("Allow", aws(`"arn:aws:iam::111111111111:root"`), put, stream)}},
		{"another", None, []string{statementOf("Allow", aws(`"`+bob+`"`), put, stream)}},
		{"another account", None, []string{statementOf("Allow", aws(`"222222222222"`), put, stream)}},
		{"a service", None, []string{statementOf("Allow", `{"Service":"firehose.amazonaws.com"}`, put, stream)}},
		{"another action", None, []string{statementOf("Allow", all, `"kinesis:PutRecords"`, stream)}},
		{"actions in a list", Allow, []string{statementOf("Allow", all, list(`"kinesis:GetRecords"`, put), stream)}},
		{"a pattern of actions", Allow, []string{statementOf("Allow", all, `"Kinesis:put*"`, stream)}},
		{"any action", Allow, []string{statementOf("Allow", all, all, stream)}},
		{"another resource", None, []string{statementOf("Allow", all, put, `"`+orders+`s"`)}},
		{"any resource", Allow, []string{statementOf("Allow", all, put, all)}},
		{"the resource in any region", Allow, []string{statementOf("Allow", all, put, `"`+strings.Replace(orders, "us-east-1", "eu-west-1", 1)+`"`)}},
		{"the resource in another account", None, []string{statementOf("Allow", all, put, `"`+strings.Replace(orders, "1111", "3333", 1)+`"`)}},
		{"a pattern of resources", Allow, []string{statementOf("Allow", all, put, `"arn:aws:kinesis:*:*:stream/ord?r*"`)}},
		{"deny wins, last", Deny, []string{statementOf("Allow", all, put, stream), statementOf("Deny", aws(`"111111111111"`), all, all)}},
		{"deny wins, first", Deny, []string{statementOf("Deny", aws(`"`+alice+`"`), put, stream), statementOf("Allow", all, put, stream)}},
		{"deny in another region", Deny, []string{statementOf("Deny", all, put, `"`+strings.Replace(orders, "us-east-1", "eu-west-1", 1)+`"`)}},
		{"deny others", Allow, []string{statementOf("Deny", aws(`"`+bob+`"`), all, all), statementOf("Allow", all, put, stream)}},
		{"by name beats by account", Allow, []string{statementOf("Allow", all, put, stream), statementOf("Allow", aws(`"111111111111"`), put, stream)}},
		{"a condition never allows", None, []string{statementOf("Allow", all, put, stream, condition)}},
		{"a condition always denies", Deny, []string{statementOf("Deny", all, put, stream, condition), statementOf("Allow", all, put, stream)}},
		{"an empty condition is none", Allow, []string{statementOf("Allow", all, put, stream, `"Condition":{}`)}},
		{"all actions but", None, []string{`{"Effect":"Allow","Principal":"*","NotAction":"kinesis:Put*","Resource":"*"}`}},
		{"all actions but others", Allow, []string{`{"Effect":"Allow","Principal":"*","NotAction":"kinesis:Get*","Resource":"*"}`}},
		{"all resources but", None, []string{`{"Effect":"Allow","Principal":"*","Action":"*","NotResource":"` + orders + `"}`}},
		{"all principals but her", None, []string{`{"Effect":"Deny","NotPrincipal":{"AWS":"` + alice + `"},"Action":"*","Resource":"*"}`}},
		{"all principals but the root of her account", Deny, []string{`{"Effect":"Deny","NotPrincipal":{"AWS":["111111111111","` + bob + `"]},"Action":"*","Resource":"*"}`}},
		{"all principals but another", Deny, []string{`{"Effect":"Deny","NotPrincipal":{"AWS":"` + bob + `"},"Action":"*","Resource":"*"}`}},
	} {
		r := Request{Principal: alice, Account: "111111111111", Action: "kinesis:PutRecord", Resource: orders}
		if got := parse(t, c.in...).Evaluate(r); got != c.want {
			t.Errorf("%s: %d, not %d", c.name, got, c.want)
		}
	}
	if (*Document)(nil).Evaluate(Request{}) != None {
		t.Error("a nil document does not return None")
	}
}

// TestEvaluateSession checks whether a session of the role app may call PutRecord.
func TestEvaluateSession(t *testing.T) {
	const (
		session = "arn:aws:sts::111111111111:assumed-role/app/session-1"
		role    = "arn:aws:iam::111111111111:role/app"
	)
	for _, c := range []struct {
		name, principal string
		want, not       Decision // with Allow and Principal, and with Deny and NotPrincipal
	}{
		{"the session", session, Allow, None},
		{"its role", role, Allow, Deny},
		{"its role with a path", "arn:aws:iam::111111111111:role/team/app", Allow, Deny},
		{"another role", "arn:aws:iam::111111111111:role/app2", None, Deny},
		{"a role whose path has the name", "arn:aws:iam::111111111111:role/app/other", None, Deny},
		{"a role of the name in another account", "arn:aws:iam::222222222222:role/app", None, Deny},
		{"a user of the name", "arn:aws:iam::111111111111:user/app", None, Deny},
		{"another session", "arn:aws:sts::111111111111:assumed-role/app/session-2", None, Deny},
		{"its account", "111111111111", AllowAccount, Deny},
	} {
		r := Request{Principal: session, Account: "111111111111", Action: "kinesis:PutRecord", Resource: orders}
		principal := `{"AWS":"` + c.principal + `"}`
		allow := statementOf("Allow", principal, `"*"`, `"*"`)
		if got := parse(t, allow).Evaluate(r); got != c.want {
			t.Errorf("Allow %s: %d, not %d", c.name, got, c.want)
		}
		deny := Deny
		if c.want == None {
			deny = None
		}
		if got := parse(t, statementOf("Deny", principal, `"*"`, `"*"`)).Evaluate(r); got != deny {
			t.Errorf("Deny %s: %d, not %d", c.name, got, deny)
		}
		but := `{"Effect":"Deny","NotPrincipal":` + principal + `,"Action":"*","Resource":"*"}`
		if got := parse(t, but).Evaluate(r); got != c.not {
			t.Errorf("Deny all but %s: %d, not %d", c.name, got, c.not)
		}
	}
}

// TestMalformed checks that Parse refuses malformed policies with a one-line error.
func TestMalformed(t *testing.T) {
	good := statementOf("Allow", `"*"`, `"kinesis:*"`, `"*"`)
	if _, err := Parse(`{"Statement":` + good + `}`); err != nil {
		t.Errorf("a single statement: %v", err)
	}
	changed := func(from, to string) string { return `{"Statement":` + strings.Replace(good, from, to, 1) + `}` }
	for _, text := range []string{
		``, `x`, `null`, `[]`, `"x"`, `{}`, `{"Statement":[]}`, `{"Statement":"x"}`, `{"Statement":[null]}`, `{"Statement":[` + good,
		`{"Statement":` + good + `} x`, `{"Version":"2020-01-01","Statement":` + good + `}`, `{"Version":1,"Statement":` + good + `}`,
		`{"statement":` + good + `}`, `{"Statement":` + good + `,"More":1}`, `{"Statement":` + good + `,"Statement":` + good + `}`,
		changed("Allow", "allow"),
		changed(`"Effect"`, `"effect"`),
		changed(`"Effect":"Allow",`, ``),
		changed(`"Principal":"*",`, ``),
		changed(`"Principal":"*"`, `"Principal":"`+alice+`"`),
		changed(`"Principal":"*"`, `"Principal":{}`),
		changed(`"Principal":"*"`, `"Principal":{"AWS":[]}`),
		changed(`"Principal":"*"`, `"Principal":{"AWS":"x"}`),
		changed(`"Principal":"*"`, `"Principal":{"AWS":[null]}`),
		changed(`"Principal":"*"`, `"Principal":{"AWS":"arn:aws:iam::111111111111:user/*"}`),
		changed(`"Principal":"*"`, `"Principal":{"Who":"*"}`),
		changed(`"Principal"`, `"NotPrincipal"`),
		changed(`"Principal"`, `"NotPrincipal":"*","Principal"`),
		changed(`"kinesis:*"`, `"PutRecord"`),
		changed(`"kinesis:*"`, `[]`),
		changed(`"kinesis:*"`, `null`),
		changed(`"Resource":"*"`, `"Resource":"orders"`),
		changed(`,"Resource":"*"`, ``),
		changed(`"Resource":"*"`, `"Resource":"*","Condition":"x"`),
		changed(`"Resource":"*"`, `"Resource":"*","Condition":{"StringEquals":"x"}`),
	} {
		d, err := Parse(text)
		if err == nil || d != nil {
			t.Errorf("Parse accepts %s", text)
		} else if strings.Contains(err.Error(), "\n") {
			t.Errorf("the error has several lines: %v", err)
		}
	}
}

// TestMatch compares Match with regular expressions.
func TestMatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pattern, s := rapid.StringMatching(`[ab*?]{0,8}`).Draw(t, "pattern"), rapid.StringMatching(`[ab]{0,12}`).Draw(t, "s")
		expression := "^" + strings.NewReplacer("*", ".*", "?", ".").Replace(pattern) + "$"
		if got, want := Match(pattern, s), regexp.MustCompile(expression).MatchString(s); got != want {
			t.Fatalf("%q of %q: %v", pattern, s, got)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add(`{"Version":"2012-10-17","Statement":[` + statementOf("Deny", `{"AWS":["*"]}`, `"kinesis:*"`, `"*"`) + `]}`)
	f.Fuzz(func(t *testing.T, text string) {
		d, err := Parse(text)
		if err == nil {
			d.Evaluate(Request{Principal: alice, Account: "111111111111", Action: "kinesis:PutRecord", Resource: orders})
		}
	})
}

func TestShortPatternsIgnoreTheRegion(t *testing.T) {
	for pattern, want := range map[string]bool{
		"arn:aws:kinesis:us-east-1:*":       true,
		"arn:aws:kinesis:us-east-1:*/s":     true,
		"arn:aws:kinesis:us-east-1:*/other": false,
		"arn:aws:*:222222222222:*":          false,
	} {
		if MatchARN(pattern, "arn:aws:kinesis:eu-west-1:111111111111:stream/s") != want {
			t.Errorf("%s: want %v", pattern, want)
		}
	}
}

// Evaluate is Decide without the statement's number.
func (d *Document) Evaluate(r Request) Decision {
	decision, _ := d.Decide(r)
	return decision
}
