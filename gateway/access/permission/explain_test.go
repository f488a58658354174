package permission

import (
	"slices"
	"testing"
)

func TestExplainSpansTheConditions(t *testing.T) {
	f := newFixture(t)
	unlessTLS := policyOf("Deny", "*", "kinesis:GetRecords", `"Condition":{"Bool":{"aws:SecureTransport":"false"}}`)
	asker := f.query("ADMIN", "", orders, unlessTLS)
	subject, failure := f.FindSubject(asker, "OWNER")
	if failure != nil {
		t.Fatal(failure)
	}
	explanation, err := f.Explain(t.Context(), asker, subject)
	if err != nil {
		t.Fatal(err)
	}
	for action, want := range map[string]string{
		"kinesis:CreateStream": Allowed, "kinesis:GetRecords": Depends, "kinesis:PutRecord": Denied, "kinesis:DeleteStream": Denied,
	} {
		i := slices.IndexFunc(explanation.Rights, func(r Right) bool { return r.Resource == "stream/orders" && r.Action == action })
		if got := explanation.Rights[i]; got.Answer != want {
			t.Errorf("%s: %+v, want %s", action, got, want)
		}
	}
}

func TestRestrictedCallerAsksOnlyAboutItself(t *testing.T) {
	f := newFixture(t)
	asker := f.query("WRITER", "", orders, "")
	for name, wantRefusal := range map[string]bool{"WRITER": false, "ADMIN": true, "UNKNOWN": true} {
		if _, failure := f.FindSubject(asker, name); (failure != nil) != wantRefusal {
			t.Errorf("%s: %v", name, failure)
		}
	}
}
