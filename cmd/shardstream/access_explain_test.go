package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestAccessExplain(t *testing.T) {
	const secret = "not-for-output"
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, keys, "keys:\n- {access-key: ALL, secret-key: "+secret+"}\n"+
		"- {access-key: PUT, secret-key: "+secret+", actions: [PutRecord*]}\nidentities: [{role: r, keys: [PUT], streams: [s]}]")
	d := startCommand(t, "dev", "--ephemeral", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--stream", "s:1",
		"--auth", "sigv4", "--credentials", keys)
	endpoint := d.printed(`endpoint: (\S+)`)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	t.Setenv("AWS_SESSION_TOKEN", "")
	for _, c := range []struct {
		key, args, want string
		ok              bool
	}{
		{"ALL", "PUT s", "stream/s\n  allowed: line 3: actions of PUT has kinesis:PutRecord*\n    PutRecord PutRecords\n  denied: ", true},
		{"ALL", "role/r s", "allowed: line 4: streams of role/r has s", true},
		{"PUT", "PUT s --json", `"kinesis:PutRecord"`, true},
		{"PUT", "ALL s", "Only a key with full access", false},
		{"ALL", secret + " s", "no such entry", false},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", c.key)
		status, stdout, stderr := runCLI(t, "", strings.Fields("access explain "+c.args+" --endpoint "+endpoint)...)
		if got := stdout + stderr; (status == exitOK) != c.ok || !strings.Contains(got, c.want) || strings.Contains(got, secret) {
			t.Errorf("%s as %s: status %d, want %q in:\n%s", c.args, c.key, status, c.want, got)
		}
	}
}
