package main

import (
	"strings"
	"testing"
)

func TestAccessCheckOfAPolicy(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "keys", `keys: [{access-key: K, secret-key: s, user: alice}]
issuers: [{url: "https://idp.example", audience: a}]
identities: [{role: app, issuer: "https://idp.example", subjects: [a]}]`)
	const arn = "arn:aws:kinesis:us-east-1:111122223333:stream/orders"
	const sound = `{"Statement":{"Effect":"Deny","Action":"kinesis:GetRecords","Resource":["` + arn + `","` + arn + `/consumer/c:1"],
		"Principal":{"AWS":["arn:aws:iam::111122223333:user/alice","arn:aws:iam::111122223333:role/team/app",
		"arn:aws:sts::111122223333:assumed-role/app/one"]}}}`
	for _, c := range []struct{ from, to, want string }{
		{"", "", "deny has no warnings"},
		{"", "\ufeff", "is valid"},
		{"GetRecords", "GetRecord", "warning: deny: statement 1: the Action"},
		{"orders", "order", "warning: deny: statement 1: the Resource"},
		{"orders/", "order/", "warning: deny: statement 1: the Resource"},
		{"alice", "K", "matches no key"},
		{"team/app", "team/ap", "matches no key"},
		{"app/one", "ap/one", "matches no key"},
		{"app/one", "app", "is not the ARN"},
		{"Deny", "deny", "--policy deny: statement 1: the Effect"},
	} {
		writeFile(t, "deny", strings.Replace(sound, c.from, c.to, 1))
		status, stdout, stderr := runCLI(t, "", "access", "check", "keys", "--policy", "deny", "--resource", arn)
		if (status == exitOK) == (c.from == "Deny") || !strings.Contains(stdout+stderr, c.want) ||
			c.from == "" && strings.Contains(stdout, "warning:") {
			t.Errorf("%+v: status %d: %s%s", c, status, stdout, stderr)
		}
	}
	for _, flags := range []string{"--policy deny", "--resource " + arn, "--policy deny --resource orders"} {
		if status, _, stderr := runCLI(t, "", strings.Fields("access check keys "+flags)...); status != exitUsage {
			t.Errorf("%s: status %d: %s", flags, status, stderr)
		}
	}
}
