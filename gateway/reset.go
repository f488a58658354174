package gateway

import (
	"context"
	"net/http"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	"shardstream/stream"
)

// gated is the gateway as the transport sees it. Each method uses one core from start to end, and
// waits while a reset replaces the core.
type gated struct{ *Gateway }

func (g gated) Serve(r *transport.Request) transport.Reply {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.service.Respond(r)
}

func (g gated) Screen(r *transport.Request) string {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.service.Screen(r)
}

func (g gated) AppendDate(dst []byte) []byte {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.service.Clock.AppendDate(dst)
}

func (g gated) Serves(r *http.Request) bool {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.console.Serves(r)
}

func (g gated) Respond(r *transport.Request) transport.Reply {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.console.Respond(r)
}

// reset implements console.Console.Reset. It replaces the core, and lets cfg.Reset erase the broker's data in between.
//
// Its caller is a request, and so holds the gate for reading. reset releases that lock first, because it would otherwise wait
// for itself, and takes it again before it returns. It ends the old core's long polls and subscriptions before it locks the gate
// for writing, so that it need not wait for them.
func (g *Gateway) reset() (*operation.Service, error) {
	g.gate.RUnlock()
	g.resetting.Lock()
	defer g.resetting.Unlock()
	defer g.gate.RLock() // runs before resetting is unlocked, so the next reset can't close the returned service
	if g.stopping.Load() {
		return g.service, stream.Errorf(stream.Unavailable, "gateway.reset", "the node is stopping")
	}
	old := g.core
	old.end()
	g.gate.Lock()
	defer g.gate.Unlock()
	old.close()
	// Drop the metrics of all streams.
	g.metrics.FollowStreams(old.service.Metacache.Load(), &metadata.View{})

	err := g.cfg.Reset(&g.cfg)
	g.core = g.startCore() // even after an error, to answer and audit the requests that wait
	g.service.KeepSignatures(old.service)
	if err != nil {
		return g.service, err
	}
	ctx, cancel := context.WithTimeout(g.draining, g.cfg.RequestTimeout)
	defer cancel()
	return g.service, awaitMetadata(ctx, g.service)
}
