package bench

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"shardstream/internal/bench/client"
)

// Ceiling measures puts to a server in this process. discard decodes and answers like a gateway, but
// stores nothing. The result is an upper bound for a gateway with the same client and machine. Of
// cfg, only Name, Auto and Progress count.
func Ceiling(ctx context.Context, cfg Config, discard http.HandlerFunc, l Load, batch int) (*Result, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: discard, ReadHeaderTimeout: 10 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // if it fails, the puts fail
	defer serving.Wait()
	defer server.Close()

	cfg.Endpoint = "http://" + listener.Addr().String()
	if cfg.Target, err = client.NewTarget(cfg.Endpoint); err != nil {
		return nil, err
	}
	p := (&Stream{Config: cfg}).newPuts(l, batch)
	p.run(ctx, "ceiling")
	r, err := p.result(ctx, "ceiling")
	if err == nil {
		r.Stream = ""
	}
	return r, err
}
