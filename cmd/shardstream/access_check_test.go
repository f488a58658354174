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
	writeFile(t, "dash", writerKey+"  - streams: [orders]\n  - access-key: X\n")
	writeFile(t, "pods", "identities: [{role: r, issuer: 'https://kubernetes.default.svc', subjects: [a]}]")
	writeFile(t, "jwks", "issuers: [{url: i, audience: a, jwks-file: absent}]")
	for _, c := range []struct {
		args, want string
		ok         bool
	}{
		{"old", "old is valid", true},
		{"old --against old", "nobody gains or loses a right", true},
		{"new --against=", "--against is empty", false},
		{"new --against old", "W gains PutRecord on streams returns W loses PutRecord on streams orders", true},
		{"dash --against old", "line 5: key 2: access-key is missing; line 6: key 3: secret-key", false},
		{"dash --json", `"valid": false`, false},
		{"new --against dash", "--against dash: line 5", false},
		{"absent", "absent", false},
		{"pods", "is not in the list", false},
		{"pods --kubernetes-audience a", "pods is valid", true},
		{"jwks", "warning: issuer i", true},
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
	g := startCommand(t, append(strings.Fields("gateway --brokers 127.0.0.1:1 --listen 127.0.0.1:0 --http-listen= --shutdown-delay 0"),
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
