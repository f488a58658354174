package main

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
	"shardstream/test/harness/proctest"
)

// TestCredentialsFile checks that an authenticated port needs no --insecure, and that the gateway
// follows its credentials file.
func TestCredentialsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, "keys: []")
	d := startCommand(t, "dev", "--ephemeral", "--listen", ":0", "--grpc-listen", "127.0.0.1:0", "--auth", "sigv4", "--credentials", path)
	endpoint := strings.Replace(d.printed(`endpoint: (\S+)`), "[::]", "127.0.0.1", 1)
	if code, body := callKinesis(t, endpoint, "ListStreams", `{}`); code != 400 ||
		!strings.Contains(body, `"MissingAuthenticationTokenException"`) {
		t.Errorf("%d %s", code, body)
	}
	if log := d.err.String(); strings.Contains(log, "--insecure") || strings.Contains(log, "chmod") {
		t.Errorf("a warning: %s", log)
	}
	must(t, os.Chmod(path, 0o644))
	must(t, os.WriteFile(path, []byte("keys: [{access-key: A, secret-key: s}]"), 0))
	d.printed(`(?s)chmod o-r.*now in use`)
}

func TestUnsafeStartsAreRefused(t *testing.T) {
	a := certs.New(t)
	expired := a.Folder("old", mtls.Broker, -time.Hour)
	const gateway = "gateway --brokers a:1 --http-listen= "
	broker := "broker --bootstrap-expect 1 --http-listen= --grpc-listen 127.0.0.1:0 --raft-listen 127.0.0.1:0 --gossip-listen " +
		"127.0.0.1:0 --data-dir " + t.TempDir() + " "
	good := " --certs " + a.Folder("b", mtls.Broker, time.Hour)
	for args, want := range map[string]string{
		gateway:                              "--listen :4567 would give anyone on the network full access: add --auth sigv4",
		"dev --ephemeral --listen 0.0.0.0:0": "--insecure",
		"dev --ephemeral --grpc-listen :0":   "--insecure",
		broker + "--grpc-listen :0":          "add --certs",
		broker + "--raft-listen [::]:0":      "add --certs",
		broker + "--gossip-listen :0":        "add --certs",

		broker + "--gateway-listen :0" + good:                "add --auth sigv4",
		broker + "--grpc-listen :0 --tls-mode prefer" + good: "use --tls-mode require",
		broker + "--gateway-listen :0 --auth sigv4":          "without an access key",
		broker + "--tls-mode accept":                         "needs --certs",
		broker + "--certs " + expired:                        `"old" expired at`,
		broker + "--certs " + t.TempDir():                    "certs issue broker",
		gateway + good:                                       "needs OU=shardstream-gateway",

		gateway + "--brokers 127.0.0.1:1 --auth sigv4 --credentials k":                 "without an access key",
		gateway + "--brokers localhost:1 --auth sigv4 --credentials k --startup-check": "without an access key",
		gateway + "--auth sigv4 --credentials k":                                       "no such file",

		gateway + "--tls-cert " + expired + "/tls.crt --tls-key " + expired + "/tls.key": "expired at",
	} {
		status, _, stderr := runCLI(t, "", strings.Fields(args)...)
		if status == exitOK || !strings.Contains(stderr, want) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("%s: status %d: %s", args, status, stderr)
		}
	}
	startCommand(t, strings.Fields(gateway+"--listen :0 --insecure")...).printed(`(?s)endpoint: .*anyone who reaches this port`)
}

func TestEmptySettingsLiftNoLimit(t *testing.T) {
	// A command that accepts its settings fails later, at --cors-origin.
	const refused, accepted = "is empty in the environment or the config file", "--cors-origin x"
	const gateway = "gateway --brokers 127.0.0.1:1 --listen 127.0.0.1:0 --http-listen= "
	const dev = "dev --ephemeral --listen 127.0.0.1:0 --grpc-listen 127.0.0.1:0 "
	for _, c := range []struct{ setting, args, want string }{
		{"credentials", gateway, refused},
		{"credentials", gateway + "--auth none", accepted},
		{"certs", gateway, refused},
		{"certs", gateway + "--certs=", accepted},
		{"certs", gateway + "--insecure", accepted},
		{"auth-region", gateway + "--auth sigv4", refused},
		{"auth-region", gateway, accepted},
		{"delivery-roles", dev, refused},
		{"delivery-roles", gateway, accepted},
		{"config", gateway, refused},
	} {
		t.Run(c.setting, func(t *testing.T) {
			check := func(more ...string) {
				t.Helper()
				if _, _, stderr := runCLI(t, "", append(strings.Fields(c.args+" --cors-origin x"), more...)...); !strings.Contains(stderr, c.want) {
					t.Errorf("%s %s: %s", c.args, more, stderr)
				}
			}
			if c.setting != "config" {
				file := filepath.Join(t.TempDir(), "config.yaml")
				writeFile(t, file, c.setting+`: ""`)
				check("--config", file)
				if c.setting == "certs" { // also the name of a command, so the key can have no value
					writeFile(t, file, "certs:")
					check("--config", file)
				}
			}
			t.Setenv("SHARDSTREAM_"+strings.ToUpper(strings.ReplaceAll(c.setting, "-", "_")), "")
			check()
		})
	}
}

func TestFaultyCredentialsFileHasAMetric(t *testing.T) {
	t.Parallel()
	flags := withKeys(t, nodeKeys)
	g := startCommand(t, append(strings.Fields("gateway --insecure --brokers 127.0.0.1:1 --listen 127.0.0.1:0 --http-listen 127.0.0.1:0"), flags...)...)
	metrics := g.printed(`admin: +(http://\S+/metrics)`)
	for _, c := range [][2]string{{"kyes: []", "1"}, {"keys: []", "0"}, {"keys: [{access-key: A}]", "1"}} {
		writeFile(t, flags[len(flags)-1], c[0])
		proctest.Eventually(t, func() error {
			if _, text := statusOf(t, metrics); !strings.Contains(text, "\nshardstream_credentials_file_faulty "+c[1]) {
				return errors.New(c[0] + ": want the value " + c[1])
			}
			return nil
		})
	}
}

func TestProfilesNeedAFlag(t *testing.T) {
	for flag, want := range map[string]int{"--log-level=info": http.StatusNotFound, "--pprof": http.StatusOK} {
		g := startCommand(t, "gateway", "--brokers", "127.0.0.1:1", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", flag)
		if got, _ := statusOf(t, g.printed(`admin: +(http://\S+)/metrics`)+"/debug/pprof/cmdline"); got != want {
			t.Errorf("%s: status %d", flag, got)
		}
	}
}
