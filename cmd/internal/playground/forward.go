package playground

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"shardstream/admin/health"
	"shardstream/internal/mtls"
)

// probeTimeout is the time after which a broker counts as paused or cut off.
const probeTimeout = time.Second

// forward passes each connection of a listener to one of the brokers, until ctx ends. The operator
// commands then work with their default address, whichever node has a fault.
func forward(ctx context.Context, l net.Listener, id *mtls.Identity, brokers []string) {
	var running sync.WaitGroup
	defer running.Wait()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		running.Go(func() {
			defer client.Close()
			broker := dialWorking(ctx, id, brokers)
			if broker == nil {
				return
			}
			hangUp := func() { client.Close(); broker.Close() }
			defer context.AfterFunc(ctx, hangUp)()
			running.Go(func() { _, _ = io.Copy(broker, client); hangUp() })
			_, _ = io.Copy(client, broker)
			hangUp()
		})
	}
}

// dialWorking connects to the first broker that serves metadata. If none does, it takes any broker
// that runs, so that the command can show that broker's error. It returns nil if none runs.
func dialWorking(ctx context.Context, id *mtls.Identity, brokers []string) net.Conn {
	for _, mustServe := range []bool{true, false} {
		for _, address := range brokers {
			if mustServe && !serves(ctx, id, address) {
				continue
			}
			if conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", address); err == nil {
				return conn
			}
		}
	}
	return nil
}

func serves(ctx context.Context, id *mtls.Identity, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := health.FetchView(ctx, id, []string{address})
	return err == nil
}
