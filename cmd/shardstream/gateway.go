package main

import (
	"errors"
	"fmt"
	"time"
)

// gatewayCmd is `shardstream gateway`: the Kinesis API in front of brokers.
type gatewayCmd struct {
	Listen  string   `default:":4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API: HTTP/1.1 and HTTP/2 (h2c), JSON and CBOR. With port 0 the system chooses a free port."`
	Brokers []string `required:"" placeholder:"HOST:PORT" help:"gRPC addresses of brokers, repeatable or comma-separated. One that answers is enough to find the others. A DNS name stands for all its addresses."`

	tlsFlags
	gatewayFlags

	HTTPListen string `name:"http-listen" default:":7083" placeholder:"HOST:PORT" help:"Admin port for health, metrics and profiles (/healthz, /readyz, /metrics, /debug/pprof). Off when empty."`

	ShutdownTimeout time.Duration `default:"30s" help:"How long a shutdown waits for requests in flight."`
}

func (gatewayCmd) Help() string {
	return `A gateway serves the Kinesis API and stores nothing. Any number of gateways can run in front of the same brokers,
and each can be stopped or started at any time.

Examples:
  shardstream gateway --brokers 10.0.0.1:7070,10.0.0.2:7070,10.0.0.3:7070
  shardstream gateway --brokers brokers.example.org:7070 --listen 127.0.0.1:4567
  shardstream gateway --brokers brokers.example.org:7070 --auth sigv4 --credentials /etc/shardstream/keys.yaml`
}

// Run serves until e.ctx ends. A request that arrives before the gateway knows the cluster
// waits. The admin port closes last, so that /readyz reports the shutdown.
func (c *gatewayCmd) Run(e *env) (err error) {
	p := &kinesisPort{flag: "--listen", listen: c.Listen, brokers: c.Brokers, shutdownTimeout: c.ShutdownTimeout}
	if p.tls, err = c.tlsFlags.config(e.log); err != nil {
		return err
	}
	if err := p.open(e.ctx, &c.gatewayFlags, e.log); err != nil {
		return err
	}
	var a *admin
	defer func() { a.close() }()
	defer func() { err = errors.Join(err, p.close()) }()
	metrics := newMetrics()
	if err := p.start(nil, metrics); err != nil {
		return err
	}
	if a, err = openAdmin(c.HTTPListen, metrics, p.gateway.Unready, e.log); err != nil {
		return err
	}
	if a != nil {
		fmt.Fprintf(e.stdout, "admin:    http://%s/metrics\n", a.address)
	}
	fmt.Fprintf(e.stdout, "endpoint: %s\n", p.endpoint())
	if err := serve(e.ctx, p, nil, func() { fmt.Fprintln(e.stdout, "ready") }); err != nil {
		return err
	}
	fmt.Fprintln(e.stdout, "stopping: finishing the requests in flight")
	return nil
}
