// Package deploy gives `cluster init` and `cluster install` the configuration files that the packages ship.
package deploy

import _ "embed" // for the files below

var (
	// HAProxy is the example configuration of HAProxy.
	//
	//go:embed proxy/haproxy.cfg
	HAProxy string

	// BrokerConfig is the broker.yaml of a newly installed package.
	//
	//go:embed systemd/broker.yaml
	BrokerConfig string

	// GatewayConfig is the gateway.yaml of a newly installed package.
	//
	//go:embed systemd/gateway.yaml
	GatewayConfig string
)
