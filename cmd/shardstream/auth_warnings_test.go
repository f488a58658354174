package main

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestWideRoleIsLoggedAtTheStartAndAtAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "issuers: [{url: 'http://localhost', audience: a}]\n" +
			"identities: [{role: r, issuer: 'http://localhost', subjects: ['*']}]\n"
		var log strings.Builder
		ctx, stop := context.WithCancel(t.Context())
		e := &env{ctx: ctx, log: slog.New(slog.NewTextHandler(&log, nil)), metrics: prometheus.NewRegistry()}
		flags := authFlags{Auth: "sigv4", Credentials: filepath.Join(t.TempDir(), "keys.yaml")}
		writeFile(t, flags.Credentials, text)
		_, err := flags.open(e)
		must(t, err)
		writeFile(t, flags.Credentials, "keys: []\n"+text)
		time.Sleep(time.Minute)
		stop()
		e.running.Wait()
		for _, want := range []string{"line 2: role/r admits everyone", "line 3: role/r admits everyone"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("want %q once in %s", want, &log)
			}
		}
	})
}
