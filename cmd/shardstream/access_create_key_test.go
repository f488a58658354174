package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/access/credentials"
)

// createKey adds an access key to a credentials file.
func createKey(t *testing.T, file, args string) (key credentials.Key) {
	t.Helper()
	status, stdout, stderr := runCLI(t, "", strings.Fields("access create-key --json --credentials "+file+" "+args)...)
	if status != exitOK || json.Unmarshal([]byte(stdout), &key) != nil || strings.Contains(stderr, key.SecretKey) {
		t.Errorf("%s: status %d: %s%s", args, status, stdout, stderr)
	}
	return key
}

func signWith(t *testing.T, key credentials.Key) {
	t.Setenv("AWS_ACCESS_KEY_ID", key.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", key.SecretKey)
}

func TestPresetsOnStreams(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.yaml")
	keys := []credentials.Key{
		createKey(t, file, "writer --preset writer --stream orders"),
		createKey(t, file, "reader --preset reader --stream orders"),
		createKey(t, file, "kcl --preset kcl --stream orders --application billing"),
		createKey(t, file, "admin --preset admin"),
	}
	n := startNode(t, "--auth", "sigv4", "--credentials", file, "--stream", "orders,other", "--transition-delay", "0s")
	for _, key := range keys {
		signWith(t, key)
		check := func(call, allowedTo string, succeeded bool, output string) {
			t.Helper()
			allowed := strings.Contains(allowedTo, key.AccessKey)
			if succeeded != allowed || !allowed && !strings.Contains(output, "AccessDenied") {
				t.Errorf("%s as %s: want success %t: %s", call, key.AccessKey, allowed, output)
			}
		}
		client, err := sdk.Connect(t.Context(), sdk.Target{Endpoint: n.endpoint, Region: "us-east-1"})
		must(t, err)
		_, err = sdk.Call(t.Context(), client.RegisterStreamConsumer, &kinesis.RegisterStreamConsumerInput{
			StreamARN: new("arn:aws:kinesis:us-east-1:000000000000:stream/orders"), ConsumerName: &key.AccessKey,
		})
		check("RegisterStreamConsumer", "kcl admin", err == nil, fmt.Sprint(err))
		for _, c := range [][2]string{
			{"put orders", "writer admin"},
			{"tail orders --from trim-horizon --no-follow", "reader kcl admin"},
			{"search orders", "reader kcl admin"},
			{"stream describe orders", "reader writer kcl admin"},
			{"put other", "admin"},
			{"tail other --from trim-horizon --no-follow", "admin"},
			{"stream create new", "admin"},
		} {
			status, _, stderr := runCLI(t, "record\n", strings.Fields(c[0]+" --endpoint "+n.endpoint)...)
			check(c[0], c[1], status == exitOK, stderr)
		}
		_, err = sdk.Call(t.Context(), client.DeleteStream, &kinesis.DeleteStreamInput{StreamName: new("orders"), EnforceConsumerDeletion: new(true)})
		check("DeleteStream", "admin", err == nil, fmt.Sprint(err))
	}
	if log := n.err.String(); strings.Contains(log, "credentials file") {
		t.Errorf("the generated file causes a warning: %s", log)
	}
}

func TestPresetsOnLeaseTables(t *testing.T) {
	t.Parallel()
	var text []byte
	for _, preset := range []credentials.Preset{credentials.Reader, credentials.Writer, credentials.KCL} {
		key, err := preset.NewKey(string(preset), []string{"*"}, "billing")
		must(t, err)
		key.SecretKey = "s" // expect signs with this secret
		text, err = credentials.Settings{}.AddKey(text, key)
		must(t, err)
	}
	n := startNode(t, withKeys(t, string(text))...)
	const table = `{"TableName":%q,"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"}],` +
		`"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}]}`
	for _, name := range []string{"billing", "billing-CoordinatorState", "billing-WorkerMetricStats"} {
		n.expect("reader", "CreateTable", fmt.Sprintf(table, name), "AccessDenied")
		n.expect("writer", "CreateTable", fmt.Sprintf(table, name), "AccessDenied")
		n.expect("kcl", "CreateTable", fmt.Sprintf(table, name), "TableDescription")
	}
	n.expect("kcl", "CreateTable", fmt.Sprintf(table, "billing-eu"), "AccessDenied")
}

func TestCreateKeyPreservesTheFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const head, rest = "# production\nkeys:\n", "  # the shop\n  - {access-key: W, secret-key: hush}  # rotate\n"
	writeFile(t, "keys", head+rest)
	must(t, os.Chmod("keys", 0o640))
	if os.Geteuid() == 0 {
		must(t, os.Chown("keys", 1234, 5678))
	}
	must(t, os.Symlink("keys", "link"))
	var before, after syscall.Stat_t
	must(t, syscall.Stat("keys", &before))
	key := createKey(t, "link", "null --preset admin")
	must(t, syscall.Stat("keys", &after))
	if after.Ino == before.Ino || after.Mode != before.Mode || after.Uid != before.Uid || after.Gid != before.Gid {
		t.Errorf("want a new file with the same mode and owner: before %+v, after %+v", before, after)
	}
	text, err := os.ReadFile("keys")
	must(t, err)
	if want := head + "  - access-key: \"null\"\n    secret-key: " + key.SecretKey + "\n" + rest; string(text) != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}

func TestConcurrentCreateKeysLoseNoKey(t *testing.T) {
	const count = 8
	file := filepath.Join(t.TempDir(), "keys.yaml")
	var commands sync.WaitGroup
	for i := range count {
		commands.Go(func() { createKey(t, file, fmt.Sprint(i, " --preset reader --stream *")) })
	}
	commands.Wait()
	text, err := os.ReadFile(file)
	must(t, err)
	s, err := credentials.Parse(text)
	must(t, err)
	if s.Len() != count {
		t.Errorf("the file has %d of %d keys", s.Len(), count)
	}
}

func TestCreateKeyRefusesMistakes(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "keys", writerKey)
	writeFile(t, "config", "listen: :4567\n")
	t.Setenv("SHARDSTREAM_STREAM", "orders")
	t.Setenv("SHARDSTREAM_CREDENTIALS", "keys")
	for args, want := range map[string]string{
		"a":                                            "--preset",
		"a --preset reader":                            "needs --stream",
		"a --preset reader --stream=":                  "stream",
		"a --preset reader --stream orders:4":          "must be a name or an ARN",
		"a --preset admin --stream s":                  "remove --stream",
		"a --preset kcl --stream s":                    "needs --application",
		"a --preset kcl --stream s --application ab*":  "application name",
		"a --preset writer --stream s --application b": "goes with --preset kcl",
		"a;b --preset admin":                           "access key ID",
		"a --preset admin --credentials=":              "is empty",
	} {
		expectError(t, "access create-key "+args, exitUsage, want)
	}
	for file, want := range map[string]string{
		"keys": "line 2: the access key W exists", "config": "line 1: listen", ".": "not a regular file", "no/keys": "no such file or directory",
	} {
		expectError(t, "access create-key W --preset admin --credentials "+file, exitFailure, want)
	}
	expectCLI(t, "access create-key a --preset admin", exitOK, "access-key: a")
	if text, err := os.ReadFile("keys"); string(text) != writerKey {
		t.Errorf("the file has changed: %s, %v", text, err)
	}
}

func TestOnlyAccessCheckNamesAWeakKey(t *testing.T) {
	t.Parallel()
	flags := withKeys(t, "keys:\n  - {access-key: ADMIN, secret-key: s}\n  - {access-key: PASTED, secret-key: 5b0f}\n")
	file := flags[len(flags)-1]
	status, stdout, stderr := runCLI(t, "", "access", "check", file)
	if status != exitOK || stdout != file+" is valid\n" || !strings.Contains(stderr, "line 3: the secret of PASTED is shorter than") {
		t.Errorf("status %d: %s%s", status, stdout, stderr)
	}
	expectJSON(t, "access check "+file, `"warnings":\[\],"weakSecrets":\["line 2`)

	admin := closedPort(t)
	n := startNode(t, append(flags, "--http-listen", admin)...)
	n.expect("ADMIN", "GET policy-warnings", "", `"credentials":[]`)
	if log := n.err.String(); !strings.Contains(log, "weak secret") || strings.Contains(log, "PASTED") {
		t.Errorf("want a warning without the key: %s", log)
	}
	if _, metrics := statusOf(t, "http://"+admin+"/metrics"); !strings.Contains(metrics, `="credentials"} 0`) ||
		!strings.Contains(metrics, "shardstream_credentials_file_faulty 0") {
		t.Errorf("an alert would fire: %s", metrics)
	}
}

func TestCreateKeySetsOrReportsTheTenant(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys.yaml")
	must(t, os.WriteFile(file, []byte("keys: []\ntenants: [{name: ads, streams: [a-*], quotas: {requests-per-second: 1}}]\n"), 0o600))
	create := "access create-key --credentials " + file + " --preset writer --stream a-* "
	expectCLI(t, create+"free", exitOK, "the key has no tenant")
	expectCLI(t, create+"shop --tenant=", exitUsage, "--tenant is empty")
	expectCLI(t, create+"shop --tenant typo", exitFailure, `tenant "typo"`)
	expectCLI(t, create+"shop --tenant ads", exitOK)
	expectCLI(t, "access create-key root --preset admin --tenant ads", exitUsage, "remove --tenant")
	expectCLI(t, "access create-key shop --preset writer --stream a --tenant ads", exitOK, "tenant: ads")

	text, err := os.ReadFile(file)
	must(t, err)
	set, err := credentials.Parse(text)
	must(t, err)
	if set.Len() != 2 || set.Find([]byte("shop")).Tenant != "ads" || set.Find([]byte("free")).Tenant != "" {
		t.Errorf("got %s", text)
	}
}
