package serve

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
)

// TestAdminPortIsBounded keeps many idle connections open. The port must close the oldest, and still
// answer a probe.
func TestAdminPortIsBounded(t *testing.T) {
	a, err := adminFlags{}.openAdmin(&cli.Env{Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}, "127.0.0.1:0", nil)
	must(t, err)
	defer a.close()
	conns := make([]net.Conn, 200)
	for i := range conns {
		conns[i], err = net.Dial("tcp", a.address.String())
		must(t, err)
		defer conns[i].Close()
		_, _ = io.WriteString(conns[i], "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		_, err = conns[i].Read(make([]byte, 1))
		must(t, err)
	}
	must(t, conns[0].SetDeadline(time.Now().Add(10*time.Second)))
	if _, err := io.ReadAll(conns[0]); err != nil {
		t.Errorf("the oldest connection is still open: %v", err)
	}
	answer, err := http.Get("http://" + a.address.String() + "/healthz")
	must(t, err)
	if answer.Body.Close(); answer.StatusCode != http.StatusOK {
		t.Errorf("the probe gets status %d", answer.StatusCode)
	}
}
