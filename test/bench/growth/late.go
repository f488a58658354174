//go:build linux

package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
)

// The sizes of lateDimension are the delays of all responses, in milliseconds.
var lateDimension = dimension{
	name: "late", sizes: []int{0, 100}, labels: []string{"idle", "all responses 100 ms late"}, needsRoot: true,
	caption: "Twelve brokers in three zones, with a gateway and 96 shards without puts, on a private network. " +
		"The figures cover the time from the start of the delay. A message is a UDP packet, or a TCP segment with data.",
	measure: func(ctx context.Context, s *system, delayMs int) error {
		links, err := s.startOnLinks(ctx)
		if err != nil {
			return err
		}
		for _, from := range links.Hosts {
			for _, to := range links.Hosts {
				links.Set(from, to, network.Rule{Delay: time.Duration(delayMs) * time.Millisecond / 2})
			}
		}
		length, before := seconds(20), links.Traffic()
		if err := wait.For(ctx, length); err != nil {
			return err
		}
		after := links.Traffic()
		s.note("messages per second", float64(after.Messages-before.Messages)/length.Seconds())
		s.note("kB per second", float64(after.Bytes-before.Bytes)/1e3/length.Seconds())
		links.Heal() // for a quick stop
		return nil
	},
}

// startOnLinks starts the servers of lateDimension, and waits until they are idle.
func (s *system) startOnLinks(ctx context.Context) (*cluster.Links, error) {
	const zones, shardsPerBroker = 3, 8
	brokers := 12
	if *quick {
		brokers = zones
	}
	if err := s.open(*program); err != nil {
		return nil, err
	}
	s.group.BrokerFlags = []string{smallJournal, "--shutdown-timeout", "1s"}
	s.group.AddFounders(cluster.Names(zones)...)
	for _, name := range cluster.Names(brokers)[zones:] {
		s.group.Add(cluster.Broker, name)
	}
	for i, b := range s.group.Brokers {
		b.Zone = fmt.Sprint("zone-", i%zones)
	}
	gateway := s.group.Add(cluster.Gateway, "gateway")
	links, err := s.group.MoveToLinks()
	if err != nil {
		return nil, err
	}
	for n, host := range links.Hosts {
		n.Spawn = func(cmd *exec.Cmd) error { return servers.StartInside(ctx, host.Inside, cmd) }
	}
	if err := s.start(ctx); err != nil {
		return nil, err
	}
	if _, err := s.group.Run(ctx, "stream", "create", streamName, "--shards", fmt.Sprint(brokers*shardsPerBroker), "--endpoint", gateway.Endpoint()); err != nil {
		return nil, err
	}
	if err := s.rebalance(ctx); err != nil {
		return nil, err
	}
	if _, err := s.group.AwaitStatus(ctx, cluster.Healthy); err != nil {
		return nil, err
	}
	return links, wait.For(ctx, fixed(10*time.Second)) // gossip and the choice of voters come to rest
}
