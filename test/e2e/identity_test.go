package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
)

func TestCommandsAssumeRoles(t *testing.T) {
	t.Parallel()
	issuer, dir := idp.New("https://idp.example.org"), t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	const role = "arn:aws:iam::000000000000:role/app"
	env := proctest.ClientEnv("", "", "HTTPS_PROXY=http://127.0.0.1:1", "NO_PROXY=", "no_proxy=") // the proxy stops a call to AWS
	expect := func(line string, status int, want string, more ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, strings.Fields(line)...)
		cmd.Env = append(env, more...)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != status || !regexp.MustCompile(want).Match(out) {
			t.Errorf("%s: %s, want status %d and %s in:\n%s", line, cmd.ProcessState, status, want, out)
		}
	}
	flags := "--ephemeral --stream orders:1 --auth sigv4 --credentials " + write("keys.yaml", fmt.Sprintf(`
keys: [{access-key: K, secret-key: s, actions: []}]
issuers: [{url: %q, audience: shardstream, jwks-file: jwks.json}]
identities: [{role: app, issuer: %[1]q, subjects: [shop], keys: [K]}]`, issuer.URL))
	expect("dev --listen 127.0.0.1:0 "+flags, 2, "issuer https://idp.example.org: open .*jwks.json: no such file")
	write("jwks.json", string(issuer.KeySet()))
	n := start(t, strings.Fields(flags)...)

	expect("stream list --profile app", 0, "^NAME.*\norders", "AWS_CONFIG_FILE="+write("config",
		"[profile key]\naws_access_key_id=K\naws_secret_access_key=s\n[profile app]\nsource_profile=key\nrole_arn="+role+"\nendpoint_url="+n.endpoint))

	env = append(env, "AWS_ENDPOINT_URL="+n.endpoint, "AWS_WEB_IDENTITY_TOKEN_FILE="+filepath.Join(dir, "token"), "AWS_ROLE_ARN="+role)
	expect("queue list", 1, "cannot get credentials.*token: no such file")
	write("token", issuer.Token("other"))
	expect("queue list", 1, `cannot get credentials.*AccessDenied.*no role app for the subject "other"`)
	write("token", issuer.Token("shop"))
	expect("queue list", 0, "no queues")
	expect("queue list", 1, "cannot get credentials.*127.0.0.1:2: .*refused", "AWS_ENDPOINT_URL_STS=http://127.0.0.1:2")
}
