package main

import (
	"path/filepath"
	"strings"
	"testing"
)

const writerKey = "keys:\n  - access-key: W\n    secret-key: hush\n    actions: [PutRecord]\n"

func TestAccessCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "old", writerKey+"    streams: [orders]\n")
	writeFile(t, "new", writerKey+"    streams: [returns]\n")
	writeFile(t, "cut", writerKey)
	writeFile(t, "confirmed", writerKey+"...\n")
	writeFile(t, "dash", writerKey+"  - streams: [orders]\n  - access-key: X\n")
	writeFile(t, "pods", "identities: [{role: r, issuer: 'https://kubernetes.default.svc', subjects: [a]}]")
	writeFile(t, "jwks", "issuers: [{url: i, audience: a, jwks-file: absent}]")
	writeFile(t, "open", `keys: [{access-key: SAMPLE, secret-key: dev}, {access-key: GONE, secret-key-file: absent}]
issuers: [{url: i, audience: a, jwks-file: absent}]
identities: [{role: wide, issuer: i, subjects: ['*']}]`)
	for _, c := range []struct {
		args, want string
		ok         bool
	}{
		{"old", "old is valid", true},
		{"old --against old", "nobody gains or loses a right", true},
		{"cut --against old", "warning: a running gateway would grant no new permission, because the file has lost a restriction (streams of W)", true},
		{"confirmed --against old", "confirmed is valid W gains", true},
		{"new --against=", "--against is empty", false},
		{"new --against old", "W gains PutRecord on streams returns W loses PutRecord on streams orders", true},
		{"dash --against old", "line 5: key 2: access-key is missing; line 6: key 3: secret-key", false},
		{"dash --json", `"valid": false`, false},
		{"new --against dash", "--against dash: line 5", false},
		{"new --against open", "SAMPLE loses", true},
		{"new --against open", "GONE loses", true},
		{"new --against open", "role/wide loses", true},
		{"absent", "absent", false},
		{"pods", "is not in the list", false},
		{"pods --kubernetes-audience a", "pods is valid", true},
		{"jwks", "issuer i: open absent", false},
		{"jwks --skip-files", "jwks is valid", true},
	} {
		status, stdout, stderr := runCLI(t, "", strings.Fields("access check "+c.args)...)
		said := strings.Join(strings.Fields(stdout+stderr), " ")
		if (status == exitOK) != c.ok || !strings.Contains(said, c.want) || strings.Contains(said, "hush") {
			t.Errorf("%s: status %d: %s", c.args, status, said)
		}
	}
	expectJSON(t, "access check new --against old",
		`"errors":\[\],"warnings":\[\],"changes":\[{"who":"W","gains":\[{"actions":\["kinesis:PutRecord"\],"what":"streams returns"}\]`)
}

func TestReloadLogsGains(t *testing.T) {
	t.Parallel()
	keys, roles := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "roles")
	writeFile(t, keys, writerKey+"    streams: [orders]\n")
	writeFile(t, roles, "roles: []")
	g := startCommand(t, append(strings.Fields("gateway --insecure --brokers 127.0.0.1:1 --listen 127.0.0.1:0 --http-listen="),
		"--auth", "sigv4", "--credentials", keys, "--delivery-roles", roles)...)
	g.printed(`endpoint: `)
	writeFile(t, keys, writerKey+"    streams: {orders: [Put*], returns: [Put*, Get*]}\n")
	writeFile(t, roles, "roles: [{arn: 'arn:aws:iam::000000000000:role/r', functions: [{name: f, url: 'http://127.0.0.1:1'}]}]")
	g.printed(`(?s)now in use.*now in use`)
	for _, want := range []string{
		"Get* on returns has no effect", `to=W gains="PutRecord on streams returns"`,
		`role/r gains="the function f"`,
	} {
		if log := g.err.String(); !strings.Contains(log, want) {
			t.Errorf("the log lacks %s:\n%s", want, log)
		}
	}
}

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
		{"GetRecords", "GetRecord", "--policy deny: statement 1: the Action"},
		{"orders", "order", "--policy deny: statement 1: the Resource"},
		{"orders/", "order/", "--policy deny: statement 1: the Resource"},
		{"alice", "K", "matches no key"},
		{"team/app", "team/ap", "matches no key"},
		{"app/one", "ap/one", "matches no key"},
		{"app/one", "app", "--policy deny: statement 1: the Principal"},
		{"Deny", "deny", "--policy deny: statement 1: the Effect"},
	} {
		writeFile(t, "deny", strings.Replace(sound, c.from, c.to, 1))
		status, stdout, stderr := runCLI(t, "", "access", "check", "keys", "--policy", "deny", "--resource", arn)
		if (status == exitOK) == strings.HasPrefix(c.want, "--policy") || !strings.Contains(stdout+stderr, c.want) ||
			c.from == "" && strings.Contains(stdout, "warning:") {
			t.Errorf("%+v: status %d: %s%s", c, status, stdout, stderr)
		}
	}
	for _, flags := range []string{"--policy deny", "--resource " + arn, "--policy deny --resource orders"} {
		expectError(t, "access check keys "+flags, exitUsage, "")
	}
}

func TestAccessExplain(t *testing.T) {
	const secret = "not-for-output"
	keys := withKeys(t, "keys:\n- {access-key: ALL, secret-key: "+secret+"}\n"+
		"- {access-key: PUT, secret-key: "+secret+", actions: [PutRecord*]}\nidentities: [{role: r, keys: [PUT], streams: [s]}]")
	d := startNode(t, append(keys, "--stream=s:1")...)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	for _, c := range []struct {
		key, args, want string
		ok              bool
	}{
		{"ALL", "PUT s", "stream/s\n  allowed: line 3: actions of PUT has kinesis:PutRecord*\n    PutRecord PutRecords\n  denied: ", true},
		{"ALL", "role/r s", "allowed: line 4: streams of role/r has s", true},
		{"ALL", "arn:aws:sts::000000000000:assumed-role/r/x arn:aws:kinesis:us-east-1:000000000000:stream/s", "streams of role/r has s", true},
		{"PUT", "PUT s --json", `"kinesis:PutRecord"`, true},
		{"PUT", "ALL s", "Only a key with full access", false},
		{"ALL", secret + " s", "no such entry", false},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", c.key)
		status, stdout, stderr := runCLI(t, "", strings.Fields("access explain "+c.args+" --endpoint "+d.endpoint)...)
		if got := stdout + stderr; (status == exitOK) != c.ok || !strings.Contains(got, c.want) || strings.Contains(got, secret) {
			t.Errorf("%s as %s: status %d, want %q in:\n%s", c.args, c.key, status, c.want, got)
		}
	}
}
