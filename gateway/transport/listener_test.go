package transport

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestNewClientsReplaceOnlyIdleConnections(t *testing.T) {
	for _, c := range []struct {
		name, path string
		http2      bool
	}{{"quick path", "/", false}, {"http1", "/?a", false}, {"http2", "/", true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			began, finish := make(chan struct{}), make(chan struct{})
			s, address := start(t, 100, func(r *Request) Reply {
				if string(r.Body) == "slow" {
					close(began)
					<-finish
				}
				return Reply{Status: http.StatusOK}
			})
			postOnNewConnection := func(body string) {
				protocols := new(http.Protocols)
				protocols.SetHTTP1(!c.http2)
				protocols.SetUnencryptedHTTP2(c.http2)
				client := &http.Client{Transport: &http.Transport{Protocols: protocols}, Timeout: 30 * time.Second}
				t.Cleanup(client.CloseIdleConnections)
				response, err := client.Post("http://"+address+c.path, "text/plain", strings.NewReader(body))
				if err != nil {
					t.Errorf("the %s request: %v", body, err)
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				response.Body.Close()
			}
			var slow sync.WaitGroup
			slow.Go(func() { postOnNewConnection("slow") })
			<-began
			for range s.cfg.MaxConnections {
				postOnNewConnection("fast")
			}
			close(finish)
			slow.Wait()
		})
	}
}
