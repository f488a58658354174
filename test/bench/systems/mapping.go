package systems

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/mtls"
	"shardstream/test/bench/workload"
)

const functionName = "verify"

// A function is the Lambda handler of a mapping. It passes the records of each event to an application.
type function struct {
	application atomic.Pointer[workload.Application]
	invocations sync.Pool // of *invocation
}

// An invocation holds the buffers for one event.
type invocation struct {
	event  bytes.Buffer
	reader shardReader
}

// startFunction serves the function with HTTPS in one zone of the site, and lets the gateways call it.
func (k *Kinesis) startFunction() error {
	g := k.group
	cert, err := tls.LoadX509KeyPair(g.Site.CertFile(mtls.Gateway), g.Site.KeyFile(mtls.Gateway))
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp4", g.Site.Address(0, 0))
	if err != nil {
		return err
	}
	k.function = &function{invocations: sync.Pool{New: func() any { return new(invocation) }}}
	server := &httptest.Server{
		Listener: listener,
		Config:   &http.Server{Handler: k.function},
		TLS:      &tls.Config{Certificates: []tls.Certificate{cert}},
	}
	server.StartTLS()
	k.onClose(server.Close)
	g.GatewayFlags = append(g.GatewayFlags, "--function", functionName+"="+server.URL)
	g.Env = append(g.Env, "SSL_CERT_FILE="+g.Site.CAFile())
	return nil
}

// createMapping creates a mapping with the default settings.
func (k *Kinesis) createMapping(ctx context.Context, stream *bench.Stream, a *workload.Application) error {
	k.function.application.Store(a)
	_, err := k.group.Run(ctx, "mapping", "create", functionName, stream.Name, "--from", "trim-horizon",
		"--endpoint", stream.Target.URL().String())
	return err
}

// ServeHTTP finds the fields without encoding/json, which would use more CPU time than the servers.
// If it misses a record, the turn fails.
func (f *function) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	in := f.invocations.Get().(*invocation)
	defer f.invocations.Put(in)
	in.reader.application = f.application.Load()
	in.event.Reset()
	if _, err := in.event.ReadFrom(r.Body); err != nil {
		in.reader.application.Fail(err)
		return
	}
	for rest := in.event.Bytes(); ; {
		var record client.Got
		record.PartitionKey, rest, _ = stringAfter(rest, `"partitionKey":"`)
		record.Data, rest, _ = stringAfter(rest, `"data":"`)
		eventID, after, found := stringAfter(rest, `"eventID":"shardId-`)
		if !found {
			return
		}
		rest = after
		shard, _, _ := bytes.Cut(eventID, []byte(":"))
		in.reader.shard, _ = strconv.Atoi(string(shard)) // a wrong shard fails the check of the order
		in.reader.deliver(record)
	}
}

// stringAfter returns the JSON string that begins with a prefix such as `"key":"`, and the bytes after it.
// The string must have no escapes.
func stringAfter(b []byte, prefix string) (value, rest []byte, found bool) {
	_, rest, _ = bytes.Cut(b, []byte(prefix))
	return bytes.Cut(rest, []byte(`"`))
}
