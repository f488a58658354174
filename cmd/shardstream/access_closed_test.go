package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestAccessCheckRefusesWhatAGatewayRefuses(t *testing.T) {
	t.Parallel()
	const role = "issuers: [{url: 'http://127.0.0.1:1', audience: a}]\nidentities: [{role: r, issuer: 'http://127.0.0.1:1', subjects: ['*']%s}]"
	dir := t.TempDir()
	for name, text := range map[string]string{"good": "hush\r\n", "empty": "\n", "quoted": `"hush"`} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	for text, refusal := range map[string]string{
		fmt.Sprintf(role, ""):                                 "role/r admits everyone",
		fmt.Sprintf(role, ", confirm-wide: true"):             "",
		"issuers: [{url: i, audience: a, jwks-file: absent}]": "absent",

		"keys: [{access-key: A, secret-key: '${WEB}'}]":    "unexpanded variable",
		"keys: [{access-key: A, secret-key: 9c41...}]":     "sample",
		"keys: [{access-key: A, secret-key-file: good}]":   "",
		"keys: [{access-key: A, secret-key-file: hush}]":   "no such file",
		"keys: [{access-key: A, secret-key-file: empty}]":  "it is empty",
		"keys: [{access-key: A, secret-key-file: quoted}]": "only the secret",
		"keys: [{access-key: A, secret-key-file: .}]":      "not a regular file",

		"keys: [{access-key: A, secret-key: s, secret-key-file: good}]": "both",
	} {
		file := filepath.Join(dir, "keys.yaml")
		writeFile(t, file, text)
		for _, command := range []string{
			"access check",
			"gateway --startup-check --insecure --brokers 127.0.0.1:1 --listen 127.0.0.1:0 --http-listen= --auth sigv4 --credentials",
		} {
			status, _, stderr := runCLI(t, "", append(strings.Fields(command), file)...)
			if (status == exitOK) != (refusal == "") || !strings.Contains(stderr, refusal) || strings.Contains(stderr, "hush") {
				t.Errorf("%s with %s: status %d: %s", command, text, status, stderr)
			}
		}
	}
}

func TestSyntaxErrorKeepsNoRemovedKey(t *testing.T) {
	t.Parallel()
	const admin = "keys:\n- {access-key: ADMIN, secret-key: s}\n"
	flags := withKeys(t, admin+"- {access-key: GONE, secret-key: s}\n")
	n := startNode(t, flags...)
	awaitStatus := func(want int, text string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			if status, stdout, stderr := runCLI(t, "", "cluster", "status", "--broker", n.broker); status != want || !strings.Contains(stdout, text) {
				return errors.New(stdout + stderr)
			}
			return nil
		})
	}
	n.expect("GONE", "GET streams", "", "200 OK")

	writeFile(t, flags[len(flags)-1], admin+"- {access-key: NEW, secret-key: [\n")
	awaitStatus(exitFailure, "credentials file has failed to load")
	n.expect("GONE", "GET streams", "", "401")
	n.expect("ADMIN", "GET streams", "", "200 OK")

	writeFile(t, flags[len(flags)-1], admin)
	awaitStatus(exitOK, "")
}

func TestOperatorPortOfDevServesOnlyItsUser(t *testing.T) {
	becomeUser := func(home string) {
		t.Setenv("HOME", home)
		t.Setenv("XDG_CACHE_HOME", "")
	}
	owner, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	becomeUser(owner)
	n, open := startNode(t, append(withKeys(t, nodeKeys), "--stream=orders")...), startNode(t)
	cache, err := os.UserCacheDir()
	must(t, err)
	token, err := os.Stat(filepath.Join(cache, "shardstream", "operator-"+n.broker))
	if err != nil || token.Mode().Perm() != 0o600 {
		t.Errorf("the token's file: %v, %v", token, err)
	}

	becomeUser(t.TempDir())
	for _, command := range []string{"backup " + backup, "cluster status", "stream protect orders"} {
		expectCLI(t, command+" --broker "+n.broker, exitFailure, "only the user that runs it")
	}
	expectCLI(t, "cluster status --broker "+open.broker, exitOK)

	becomeUser(owner)
	for _, command := range []string{"backup " + backup, "cluster status", "stream protect orders"} {
		expectCLI(t, command+" --broker "+n.broker, exitOK)
	}
}
