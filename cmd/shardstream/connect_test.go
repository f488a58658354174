package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
)

// No test of this package may use the developer's keys, profiles or endpoints.
func init() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") || name == "SHARDSTREAM_PROFILE" {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

func closedPort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, l.Close())
	return l.Addr().String()
}

// parseWith parses a command line after it has set the endpoint and the broker in the places of two ranks.
// It gives the defaults these addresses too, because other programs may use the real ones.
func parseWith(t *testing.T, endpoint, broker string, ranks [2]cli.Rank, args ...string) *kong.Context {
	parser, file := newParser(t, new(commandLine), io.Discard, skipOtherCommands(args)), filepath.Join(t.TempDir(), "config")
	command, err := kong.Trace(parser.Kong, args)
	must(t, err)
	for _, f := range command.Flags() {
		i := slices.Index([]string{"endpoint", "broker"}, f.Name)
		if i < 0 {
			continue
		}
		switch f.Default = []string{endpoint, broker}[i]; ranks[i] {
		case cli.ByFile:
			writeFile(t, file, f.Name+": "+f.Default)
			args = append(args, "--config", file)
		case cli.ByVariable:
			t.Setenv(f.Envs[0], f.Default)
			defer os.Unsetenv(f.Envs[0])
		case cli.ByFlag:
			args = append(args, "--"+f.Name, f.Default)
		}
	}
	command, err = parser.Parse(args)
	must(t, err)
	return command
}

func TestOneCommandReachesOneCluster(t *testing.T) {
	first, second := startNode(t, "--stream=first:1"), startNode(t, "--stream=second:1")
	plain, locked := startNode(t, "--stream=plain:1", "--console=off"), startNode(t, withKeys(t, nodeKeys)...)
	closed := &devNode{endpoint: "http://" + closedPort(t), broker: closedPort(t)}

	for i, c := range []struct {
		gateway     *devNode
		gatewayRank cli.Rank
		brokers     *devNode
		brokersRank cli.Rank
		command     string
		want        string // in the output or the error
	}{
		// The default brokers are never asked for what a gateway can do.
		{first, cli.ByDefault, second, cli.ByDefault, "list", "first"},
		{second, cli.ByVariable, first, cli.ByDefault, "list", "second"},
		{plain, cli.ByVariable, first, cli.ByDefault, "list", "plain"},
		{closed, cli.ByDefault, first, cli.ByDefault, "list", "ask the brokers instead, with --broker"},
		{locked, cli.ByVariable, first, cli.ByDefault, "describe first", "ask the brokers instead, with --broker"},

		// Only the brokers know deleted streams.
		{locked, cli.ByDefault, locked, cli.ByDefault, "list --deleted", "no deleted streams"},
		{first, cli.ByVariable, first, cli.ByDefault, "list --deleted", "no deleted streams"},
		{second, cli.ByVariable, first, cli.ByDefault, "list --deleted", "different clusters"},
		{locked, cli.ByVariable, first, cli.ByDefault, "list --deleted", "can't tell"},
		{plain, cli.ByVariable, plain, cli.ByDefault, "list --deleted", "add --broker " + plain.broker},

		// Named brokers need neither a gateway nor an access key.
		{closed, cli.ByDefault, first, cli.ByVariable, "describe first", "EPOCH"},
		{closed, cli.ByVariable, first, cli.ByVariable, "describe first", "EPOCH"},
		{locked, cli.ByVariable, locked, cli.ByFile, "list", "no streams"},
		{first, cli.ByVariable, closed, cli.ByVariable, "list", "connection refused"},

		{second, cli.ByVariable, first, cli.ByFlag, "list", "first"},
		{second, cli.ByFlag, first, cli.ByVariable, "list", "second"},
		{second, cli.ByVariable, first, cli.ByFile, "list", "different clusters"},
		{second, cli.ByFlag, first, cli.ByFlag, "list", "different clusters"},
	} {
		args := strings.Fields("stream " + c.command)
		command := parseWith(t, c.gateway.endpoint, c.brokers.broker, [2]cli.Rank{c.gatewayRank, c.brokersRank}, args...)
		var out bytes.Buffer
		err := command.Run(&cli.Env{Ctx: t.Context(), Stdout: &out, Stderr: io.Discard})
		if got := fmt.Sprint(&out, err); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got %s, want %s", i, got, c.want)
		}
	}

	t.Setenv("AWS_ENDPOINT_URL_KINESIS", "")
	t.Setenv("AWS_ENDPOINT_URL", second.endpoint)
	t.Setenv("SHARDSTREAM_BROKER", first.broker)
	for _, command := range []string{
		"create x", "list", "describe first", "delete second --yes", "protect first", "undelete x", "purge --all", "list --deleted",
		"compression first off",
	} {
		expectCLI(t, "stream "+command, exitFailure, `\(from AWS_ENDPOINT_URL\) and .* \(from SHARDSTREAM_BROKER\) are different clusters`)
	}
	expectCLI(t, "stream retention second --broker "+second.broker, exitOK, "24 hours")
	expectCLI(t, "stream retention second --broker "+closed.broker, exitFailure, "name one with --endpoint")
	t.Setenv("AWS_ENDPOINT_URL", closed.endpoint)
	expectCLI(t, "queue list", exitFailure, closed.endpoint[len("http://"):]+".*refused; the address is from AWS_ENDPOINT_URL: check")
	expectCLI(t, "cluster status --brokers "+closed.broker, exitFailure, "refused; the address is from --broker")
}

func TestMalformedEndpointVariableFailsOnlyItsUsers(t *testing.T) {
	n := startNode(t, "--stream=orders:1")
	t.Setenv("AWS_ENDPOINT_URL", "::")
	for _, command := range []string{
		"stream list", "stream list --deleted", "stream describe orders", "stream protect orders", "consumers list",
	} {
		expectCLI(t, command+" --broker "+n.broker, exitOK)
	}
	for _, command := range []string{"stream create x --broker " + n.broker, "put orders", "queue list", "bench put"} {
		expectCLI(t, command, exitUsage, "--endpoint ::: want http.* from AWS_ENDPOINT_URL")
	}
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	writeFile(t, os.Getenv("AWS_CONFIG_FILE"), "[profile p]\nendpoint_url = "+n.endpoint+"\n")
	expectCLI(t, "tail orders --no-follow --profile p", exitOK)
	t.Setenv("SHARDSTREAM_BROKER", n.broker)
	expectCLI(t, "stream list", exitOK, "orders")
}

func TestProfile(t *testing.T) {
	n, other := startNode(t, append(withKeys(t, nodeKeys), "--stream=orders:1", "--auth-region=eu-west-1")...), startNode(t)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "config"), fmt.Sprintf(`[profile app]
region = eu-west-1
endpoint_url = %[1]s
[profile ops]
region = eu-west-1
endpoint_url = %[3]s
services = cluster
[services cluster]
kinesis =
  endpoint_url = %[1]s
shardstream =
  broker = %[2]s
`, n.endpoint, n.broker, other.endpoint))
	writeFile(t, filepath.Join(dir, "credentials"),
		"[app]\naws_access_key_id=APP\naws_secret_access_key=s\n[ops]\naws_access_key_id=ADMIN\naws_secret_access_key=s\n")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "credentials"))
	t.Setenv("AWS_ENDPOINT_URL", other.endpoint)
	useKey(t, "UNKNOWN")

	expectCLI(t, "stream list --profile app", exitOK, "orders")
	expectCLI(t, "stream tags orders --profile ops", exitOK, "no tags")
	expectCLI(t, "stream describe orders --profile ops", exitOK, "EPOCH")
	expectCLI(t, "cluster members --profile ops", exitOK)
	expectCLI(t, "cluster members --profile app", exitUsage, "profile app .* names no brokers")
	expectCLI(t, "stream list --profile app --endpoint "+other.endpoint, exitOK, "no streams")
	expectCLI(t, "stream list --profile none", exitUsage, `no section \[profile none\]`)
	t.Setenv("AWS_PROFILE", "app")
	expectCLI(t, "stream tags orders", exitFailure, "no stream orders at "+other.endpoint)
	t.Setenv("AWS_PROFILE", "ops")
	expectCLI(t, "stream list", exitOK, "no streams")
	t.Setenv("AWS_ENDPOINT_URL", "")
	expectCLI(t, "stream tags orders", exitFailure, "UnrecognizedClient") // as in the AWS CLI, the environment's key wins
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	expectCLI(t, "stream tags orders", exitOK, "no tags")
	expectCLI(t, "cluster members", exitOK)
	t.Setenv("AWS_PROFILE", "app")
	expectCLI(t, "stream list", exitOK, "orders")
	expectCLI(t, "cluster members", exitUsage, `profile app \(from AWS_PROFILE\) names no brokers`)
	t.Setenv("AWS_PROFILE", "none")
	expectCLI(t, "stream list", exitUsage, `no section \[profile none\]`)
	expectCLI(t, "cluster members --broker "+n.broker, exitOK)
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_ENDPOINT_URL", other.endpoint)
	t.Setenv("SHARDSTREAM_PROFILE", "app")
	expectCLI(t, "tail orders --no-follow", exitOK)
}

func TestProfileHasItsOwnAuthority(t *testing.T) {
	dir, otherDir := t.TempDir(), certs.New(t).Folder("other", mtls.Broker, time.Hour)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"streams":[]}`) }))
	defer server.Close()
	writeFile(t, filepath.Join(dir, "ca.crt"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	writeFile(t, filepath.Join(dir, "config"), "[profile dev]\nendpoint_url = "+server.URL+"\nca_bundle = ~/ca.crt\n")
	t.Setenv("HOME", dir)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(otherDir, "ca.crt"))
	expectCLI(t, "stream list --profile dev", exitOK, "no streams")

	const connected = "has vanished" // the server creates no stream
	expectCLI(t, "bench put --profile dev", exitFailure, connected)
	expectCLI(t, "bench put --endpoint "+server.URL, exitFailure, "unknown authority")
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(dir, "ca.crt"))
	expectCLI(t, "bench put --endpoint "+server.URL, exitFailure, connected)
}

// A command's own AfterApply would hide that of its flags, and the command would ignore its profile.
func TestEveryCommandReadsItsProfile(t *testing.T) {
	parser, err := kong.New(new(commandLine))
	must(t, err)
	for _, command := range parser.Model.Leaves(false) {
		profile := command.Target.FieldByName("Profile")
		if !profile.IsValid() {
			continue
		}
		profile.Set(reflect.ValueOf("none"))
		hook, ok := command.Target.Addr().Interface().(interface{ AfterApply(*kong.Context) error })
		if !ok || !strings.Contains(fmt.Sprint(hook.AfterApply(&kong.Context{Kong: parser})), "profile none") {
			t.Errorf("%s ignores --profile", command.Path())
		}
		if _, ok := hook.(connect.Command); !ok {
			t.Errorf("%s must implement connect.Command, or its advice names no cluster", command.Path())
		}
	}
}

func TestUncheckedAddressDoesNotOverrideAFirmerOne(t *testing.T) {
	n, locked := startNode(t, "--stream=orders:1,old:1", "--keep-deleted=1h"), startNode(t, withKeys(t, nodeKeys)...)
	dir, closed := t.TempDir(), closedPort(t)
	writeFile(t, filepath.Join(dir, "config"), fmt.Sprintf(`[profile ops]
endpoint_url = %s
services = cluster
[services cluster]
shardstream =
  broker = %s
[profile locked]
endpoint_url = %s
`, n.endpoint, n.broker, locked.endpoint))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config"))
	expectCLI(t, "stream delete old --yes --profile ops", exitOK)
	expectCLI(t, "stream purge old --profile ops --endpoint "+locked.endpoint, exitFailure, "can't tell")
	expectCLI(t, "stream delete orders --yes --profile ops --broker "+closed, exitFailure, "can't tell")

	ranks := [2]cli.Rank{cli.ByDefault, cli.ByVariable}
	e := &cli.Env{Ctx: t.Context(), Stdout: io.Discard, Stderr: io.Discard}
	for _, verb := range []string{"mode", "create"} {
		if err := parseWith(t, n.endpoint, closed, ranks, "stream", verb, "orders").Run(e); !strings.Contains(fmt.Sprint(err), "can't tell") {
			t.Errorf("%s: with only brokers in a variable, the default endpoint gave %v", verb, err)
		}
	}

	t.Setenv("SHARDSTREAM_PROFILE", "locked")
	t.Setenv("SHARDSTREAM_BROKER", n.broker)
	expectCLI(t, "stream purge --all", exitFailure, "can't tell")
}

func TestOneGoodBrokerAddressIsEnough(t *testing.T) {
	n := startNode(t)
	for _, flags := range []string{"--broker 127.0.0.1," + n.broker, "--broker " + n.broker + " --broker 127.0.0.1:99999"} {
		expectError(t, "cluster members "+flags, exitOK, "want HOST:PORT")
	}
	expectCLI(t, "cluster members --broker 127.0.0.1,127.0.0.2", exitUsage, "want HOST:PORT")
	t.Setenv("SHARDSTREAM_BROKER", n.broker+",127.0.0.1")
	expectCLI(t, "cluster members", exitOK)
	expectCLI(t, "cluster members --broker 127.0.0.1", exitUsage, "want HOST:PORT")
}

func TestProfileServesBenchBackupAndSupportBundle(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "keys.yaml", "keys: [{access-key: P, secret-key: p}]")
	n := startNode(t, "--auth=sigv4", "--credentials=keys.yaml")
	writeFile(t, "config", "[profile p]\naws_access_key_id = P\naws_secret_access_key = p\nendpoint_url = "+n.endpoint+
		"\nservices = p\n[services p]\nshardstream =\n  broker = "+n.broker+"\n")
	t.Setenv("AWS_CONFIG_FILE", "config")
	expectJSON(t, "bench put --profile p -d 20ms --shards 1", `"endpoint":"`+n.endpoint)
	expectJSON(t, "backup backups --profile p", `"name":"2`)
	expectJSON(t, "support-bundle --profile p --duration 0 --gateway "+n.endpoint, `"missing":\[\]`)
}

func TestBothVariablesNameTheEndpoint(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/fallback") {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer store.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", store.URL+"/fallback") // so that a failure does not call AWS
	useKey(t, "a")
	t.Setenv("SHARDSTREAM_S3_ENDPOINT", store.URL)
	expectError(t, "restore s3://b/p --list", exitFailure, "need s3:ListBucket")
}
