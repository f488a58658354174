package deployment

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

const brokerUnit, gatewayUnit = "shardstream-broker", "shardstream-gateway"

func TestRestartIsPendingUntilItHappens(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	m.accept(generate(t, dir))
	expect(t, m.accept(edit(t, dir, keysFile, otherKey)).NeedsRestart)
	environment := filepath.Join(dir, gatewayService.environmentFile())
	unit := filepath.Join(m.Root, "etc/systemd/system/shardstream-gateway.service")
	for _, change := range []func(){
		func() { write(t, environment, "A=b") },
		func() { must(t, os.Remove(environment)) },
		func() { write(t, filepath.Join(dir, "files/gateway/ca.crt"), "a certificate") },
		func() { write(t, unit+".d/override.conf", "[Service]") },
		func() { must(t, os.RemoveAll(unit+".d")) }, // systemctl revert
		func() { write(t, unit, "[Service]") },      // systemctl edit --full
		func() { m.upgraded[gatewayUnit] = true },
	} {
		change()
		b := generate(t, dir)
		expect(t, m.accept(b).NeedsRestart, gatewayUnit)
		expect(t, m.accept(b).NeedsRestart, gatewayUnit)
		must(t, m.Start(t.Context(), gatewayUnit))
		expect(t, m.accept(b).NeedsRestart)
	}
}

func TestRestartWaitsBeforeAndAfter(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	var failingPath, interrupt atomic.Value
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if failingPath.Load() == r.URL.Path {
			w.WriteHeader(http.StatusServiceUnavailable)
			interrupt.Load().(context.CancelFunc)()
		}
	}))
	defer admin.Close()
	m.admin, m.Installer.Restart = admin.Listener.Addr().String(), true
	expect(t, m.accept(generate(t, dir)).Restarted)

	b := edit(t, dir, settingsFile, newSettings)
	failAt := func(path string) (restarted []string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupt.Store(cancel)
		failingPath.Store(path)
		result, err := m.Install(ctx, b)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", path, err)
		}
		return result.Restarted
	}
	expect(t, failAt("/v1/restart-check"))
	expect(t, failAt("/readyz/in-sync"), brokerUnit)
	expect(t, failAt("/readyz/in-sync"))
	expect(t, failAt("/readyz"), gatewayUnit)
	failingPath.Store("")
	expect(t, m.accept(b).Restarted)

	clear(m.running)
	m.failed = gatewayUnit
	result, err := m.Install(t.Context(), b)
	if err == nil {
		t.Error("a stopped broker counts as ready")
	}
	expect(t, result.Stopped, brokerUnit)
	expect(t, result.Restarted, gatewayUnit)
}

func TestResponseOfAnotherProgramIsNoReadiness(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer other.Close()
	exited := &server{service: gatewayService}
	exited.report.AdminAddress = other.Listener.Addr().String()
	if err := newMachine(t).restart(t.Context(), exited, false, new(Result)); err == nil {
		t.Error("a gateway without a process counts as ready")
	}
}
