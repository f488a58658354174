package serve

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/brokers"
	"shardstream/test/harness/idp"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

func TestWideRoleIsLoggedAtTheStartAndAtAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "issuers: [{url: 'http://localhost', audience: a}]\n" +
			"identities: [{role: r, issuer: 'http://localhost', subjects: ['*']}]\n"
		var log strings.Builder
		ctx, stop := context.WithCancel(t.Context())
		e := &cli.Env{Ctx: ctx, Log: slog.New(slog.NewTextHandler(&log, nil)), Metrics: prometheus.NewRegistry()}
		flags := authFlags{Auth: "sigv4", Credentials: filepath.Join(t.TempDir(), "keys.yaml")}
		writeFile(t, flags.Credentials, text)
		_, err := flags.open(e, new(brokers.File))
		must(t, err)
		writeFile(t, flags.Credentials, "keys: []\n"+text)
		time.Sleep(time.Minute)
		stop()
		e.Wait()
		for _, want := range []string{"line 2: role/r admits everyone", "line 3: role/r admits everyone"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("want %q once in %s", want, &log)
			}
		}
	})
}

func TestGainsWaitForAnIssuersFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const key = "keys:\n- access-key: K\n  secret-key: s\n"
		ctx, stop := context.WithCancel(t.Context())
		e := &cli.Env{Ctx: ctx, Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
		defer e.Wait()
		defer stop()
		path := filepath.Join(t.TempDir(), "keys")
		flags := authFlags{Auth: "sigv4", Credentials: path}
		writeFile(t, path, key+"  streams: [a]\n- {access-key: GONE, secret-key: s}\n")
		current, err := flags.open(e, new(brokers.File))
		must(t, err)
		check := func(complete bool) {
			t.Helper()
			time.Sleep(time.Minute)
			s := current()
			if free := s.Find([]byte("K")).IsLocalAndUnrestricted(""); free != complete || (s.Missing == nil) != complete || s.HasOwner("GONE") {
				t.Errorf("complete %v: %d keys, K is free: %v, missing values %v", complete, s.Len(), free, s.Missing)
			}
		}
		writeFile(t, path+".new", "issuers: [{url: i, audience: a, jwks-file: keys.jwks}]\n"+key)
		must(t, os.Rename(path+".new", path))
		check(false)
		if _, err := flags.open(e, new(brokers.File)); err == nil || !strings.Contains(err.Error(), "keys.jwks") {
			t.Errorf("a start says %v", err)
		}
		writeFile(t, path+".jwks", string(idp.New("i").KeySet()))
		check(true)
	})
}

// TestOnlyAnOverwrittenFileCanBeCutOff removes the last line of a credentials file in both ways.
func TestOnlyAnOverwrittenFileCanBeCutOff(t *testing.T) {
	const short = "keys:\n- access-key: A\n  secret-key: s\n"
	path := filepath.Join(t.TempDir(), "keys.yaml")
	parse := credentialsParser(path, "")
	isFree := func(text string) bool {
		s, err := parse([][]byte{[]byte(text)})
		must(t, err)
		return s.Find([]byte("A")).IsLocalAndUnrestricted("")
	}
	writeFile(t, path, "")
	if isFree(short+"  actions: []\n") || isFree(short) {
		t.Error("the key of an overwritten file has lost its limit")
	}
	isFree(short + "  actions: []\n")
	writeFile(t, path+".new", "")
	must(t, os.Rename(path+".new", path))
	if !isFree(short) {
		t.Error("the key of a replaced file keeps its limit")
	}
}

// writeFile replaces a file by a rename, as Kubernetes and many editors do.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path+"~", []byte(text), 0o600))
	must(t, os.Rename(path+"~", path))
}
