package e2e

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
)

func TestCommandsAssumeRoles(t *testing.T) {
	t.Parallel()
	issuer, dir := idp.New("https://idp.example.org"), t.TempDir()
	write := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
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

// TestRunningCommandsOutlastAFailedRenewal lets the token expire under put, and the issuer fail under tail.
func TestRunningCommandsOutlastAFailedRenewal(t *testing.T) {
	t.Parallel()
	issuer, dir := idp.Start(t), t.TempDir()
	token, keys := filepath.Join(dir, "token"), filepath.Join(dir, "keys.yaml")
	write := func(path, text string) {
		must(t, errors.Join(os.WriteFile(path+"~", []byte(text), 0o600), os.Rename(path+"~", path)))
	}
	write(token, issuer.Token("shop"))
	write(keys, fmt.Sprintf("issuers: [{url: %q, audience: shardstream}]\nidentities: [{role: app, issuer: %[1]q, subjects: [shop], max-session: 1s}]", issuer.URL))
	audit := filepath.Join(dir, "audit")
	n := start(t, "--ephemeral", "--stream", "orders:1", "--auth", "sigv4", "--credentials", keys, "--audit-log", audit)
	run := func(stdin io.Reader, args ...string) *proctest.Process {
		cmd := exec.Command(program, args...)
		cmd.Stdin, cmd.Env = stdin, proctest.ClientEnv("", "", "AWS_ENDPOINT_URL="+n.endpoint, "AWS_ENDPOINT_URL_STS="+n.endpoint,
			"AWS_WEB_IDENTITY_TOKEN_FILE="+token, "AWS_ROLE_ARN=arn:aws:iam::000000000000:role/app")
		return proctest.Start(t, args[0], filepath.Join(dir, args[0]), cmd)
	}
	lines, producer, err := os.Pipe()
	must(t, err)
	defer producer.Close()
	put, tail := run(lines, "put", "orders"), run(nil, "tail", "orders", "--from", "trim-horizon")
	await := func(path, want string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			must(t, errors.Join(put.Err(), tail.Err()))
			if text, _ := os.ReadFile(path); !strings.Contains(string(text), want) {
				return fmt.Errorf("want %s in %s", want, text)
			}
			return nil
		})
	}
	fmt.Fprintln(producer, "first")
	await(filepath.Join(dir, "tail"), "first\n")

	issuer.Down.Store(true)
	issuer.Rotate()
	write(token, issuer.Token("shop"))
	await(filepath.Join(dir, "tail"), "IDPCommunicationError")
	issuer.Down.Store(false)

	tail.Signal(t, syscall.SIGSTOP) // so that the next refusal is that of put
	write(token, issuer.Token("shop", idp.Claims{"exp": 1, "sub": "expired"}))
	fmt.Fprintln(producer, "second")
	await(audit, `"subject":"expired"`)
	write(token, issuer.Token("shop"))
	tail.Signal(t, syscall.SIGCONT)
	await(filepath.Join(dir, "tail"), "second\n")
}
