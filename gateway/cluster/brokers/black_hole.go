package brokers

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// An MTU black hole is a path that carries small packets, and silently drops full-sized ones.

const (
	// A route without a usable path is a black hole once promptReports small reports in a row have each taken less than
	// promptWithin. That is TCP's shortest retransmission timeout, so a link with long queues or losses does not qualify.
	promptReports = 10
	promptWithin  = 200 * time.Millisecond
	// maxSmallReport keeps a report and its headers in one packet at an MTU of 1,280 bytes.
	maxSmallReport = 800
)

// watchForBlackHole sends the gateway's reports over a spare connection while a route has no usable path. They keep the
// gateway in the cluster's status, and tell an MTU black hole from an overload or an outage, which affect small messages too.
//
// The connection is opened in advance, because a TLS handshake needs full-sized packets. It carries nothing else, because
// one dropped packet blocks all later messages.
func (p *Pool) watchForBlackHole(ctx context.Context, r *route, to rpc.Target) {
	spare, err := p.dialPath(to, "")
	if err != nil {
		return // the address is invalid, as each call reports
	}
	defer spare.Close()
	everyReport(ctx, func(ctx context.Context) {
		spare.Connect()
		if !r.hasNoPath() {
			r.prompt.Store(0)
			return
		}
		r.countSmallReport(p.sendReport(ctx, spare, shrink(p.newReport())))
	})
}

// shrink removes details from a report until it fits into a small packet.
func shrink(report *pb.GatewayReport) *pb.GatewayReport {
	if proto.Size(report) > maxSmallReport {
		report.Rejections = nil
	}
	for proto.Size(report) > maxSmallReport && len(report.Detours) > 1 {
		report.Detours = report.Detours[1:]
	}
	return report
}

func (r *route) countSmallReport(took time.Duration, err error) {
	switch {
	case err == nil && took < promptWithin:
		r.prompt.Add(1)
	case err != nil || !r.isBlackHole(): // one late report does not make the gateway ready again
		r.prompt.Store(0)
	}
}

func (r *route) isBlackHole() bool { return r.prompt.Load() >= promptReports }

// Unready returns an error if the pool has no usable path to any running broker, and a black hole proves that the network
// is at fault. An overload or an outage of the brokers would take all gateways out of their load balancer at once.
func (p *Pool) Unready() error {
	var err error
	for _, r := range p.allRoutes() {
		switch broker, _, _ := r.state(); {
		case !serves(broker):
		case !r.hasNoPath():
			return nil
		case r.isBlackHole():
			err = errBlackHole
		}
	}
	return err
}

var errBlackHole = stream.Errorf(stream.Unavailable, "brokers.Unready",
	"no network path to a broker carries records, although small messages pass: check the MTU and the firewall")
