package main

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// expectJSON runs a command with --json, and checks that stdout is one JSON value that matches want.
func expectJSON(t *testing.T, line, want string) (stderr string) {
	t.Helper()
	status, stdout, stderr := runCLI(t, "", append(strings.Fields(line), "--json")...)
	var compact bytes.Buffer
	if err := json.Compact(&compact, []byte(stdout)); status != exitOK || err != nil || !regexp.MustCompile(want).Match(compact.Bytes()) {
		t.Errorf("%s: status %d, %v; want %s:\n%s%s", line, status, err, want, stdout, stderr)
	}
	return stderr
}

func TestCertsAndKeyringPrintJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	expectJSON(t, "certs init", `"created":true`)
	expectJSON(t, "certs init", `"created":false`)
	expectJSON(t, "certs list", `^{"certificates":\[\]}$`)
	if notes := expectJSON(t, "certs issue gateway g --host h",
		`"folder":"certs/g","role":"gateway","expires":"2.*"hosts":\["h"\]`); !strings.Contains(notes, "Copy each directory") {
		t.Errorf("stderr is %q", notes)
	}
	expectJSON(t, "certs renew", `"name":"g"`)
	expectJSON(t, "certs rotate add", `"nextStep":"use"`)

	const key = `{"id":"[^"]+","state":"[a-z]+","version":\d,"created":"[^"]+","aliases":\[[^]]*\]}` // and no material
	expectJSON(t, "keyring init k", "^"+key+"$")
	expectJSON(t, "keyring add k --alias a", `"aliases":\["alias/a"\]`)
	expectJSON(t, "keyring rotate k alias/a", `"version":2`)
	expectJSON(t, "keyring state k alias/a disabled", `"state":"disabled"`)
	expectJSON(t, "keyring default k alias/a", `"alias/aws/kinesis","alias/a"`)
	expectJSON(t, "keyring list k", `^{"keys":\[`+key+","+key+`\]}$`)

	t.Setenv("SHARDSTREAM_JSON", "true") // a setting of other commands
	if _, stdout, _ := runCLI(t, "", "keyring", "list", "k"); !strings.HasPrefix(stdout, "KEY") {
		t.Errorf("with SHARDSTREAM_JSON: %s", stdout)
	}
}

func TestFaultsAndSupportBundlePrintJSON(t *testing.T) {
	endpoint := startNode(t, "--stream=s").endpoint
	t.Setenv("SHARDSTREAM_ENDPOINT", endpoint)
	expectJSON(t, "fault list", `"faults":\[\]`)
	expectJSON(t, "fault throttle s", `"id":1,"kind":"throttle","stream":"s"`)
	expectJSON(t, "fault clear", `^{"ended":\[{"id":1`)
	expectJSON(t, "fault clear", `^{"ended":\[\]}$`)
	t.Chdir(t.TempDir())
	expectJSON(t, "support-bundle -o b --duration 0 --broker "+hangUp(t)+" --gateway "+endpoint,
		`^{"file":"b","files":[1-9]\d*,"missing":\[".*metadata`)
	if status, stdout, _ := runCLI(t, "", "support-bundle", "-o", "-", "--json", "--broker", hangUp(t)); status != exitUsage || stdout != "" {
		t.Errorf("an archive and JSON on stdout: status %d", status)
	}
}
