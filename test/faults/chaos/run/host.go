//go:build linux

package run

import (
	"context"
	"errors"
	"slices"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
)

// firstLookups is how long a restarted gateway needs with slow DNS: 5 s for the seeds, and 5 s for the brokers' names.
const firstLookups = 10 * time.Second

// hostNemeses returns nemeses that break the services of the hosts. Each fault lasts until the restarted servers are ready.
func hostNemeses() []Nemesis {
	return []Nemesis{
		{Name: "log-stalled", LogPipes: true, What: "nothing reads the servers' logs, while one broker is killed and another restarts in order", Strike: stallLogs},
		{Name: "dns-first-down", Names: lab.AllNames, Stall: firstLookups, What: "the first of two name servers is down, while a broker and a gateway restart", Strike: func(ctx context.Context, w *World) error {
			heal := w.degradeDNS("down", w.NameServers[:1], network.Rule{Cut: true})
			defer heal()
			return w.restartBrokerAndGateway(ctx)
		}},
		{Name: "dns-slow", Names: lab.AllNames, Stall: firstLookups, What: "each DNS response takes 4 s, while a broker and a gateway restart", Strike: func(ctx context.Context, w *World) error {
			heal := w.degradeDNS("slow", w.NameServers, network.Rule{Delay: 4 * time.Second})
			defer heal()
			return w.restartBrokerAndGateway(ctx)
		}},
		{Name: "dns-failing", Names: lab.SeedNames, What: "one name server is down and the other fails each query, while a broker restarts", Strike: failDNS},
	}
}

func stallLogs(ctx context.Context, w *World) error {
	ctx = context.WithoutCancel(ctx)
	leader := w.raftLeader(ctx)
	others := slices.DeleteFunc(w.some(len(w.Brokers)), func(b *lab.Broker) bool { return b == leader })
	w.Events.Add("log stalled", "all")
	resume := w.StallLogs()
	defer w.Events.Add("heal", "logs")
	defer resume()
	// The broker stays down for so long that a missing failover counts as a stall.
	if err := w.down(ctx, others[:1], maxStall+2*time.Second); err != nil {
		return err
	}
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	if err := w.Healthy(ctx); err != nil {
		return err
	}
	w.Events.Add("SIGTERM", leader.Name)
	return errors.Join(leader.Stop(ctx), w.up(ctx, []*lab.Broker{leader}))
}

// failDNS restarts a broker that cannot resolve its seeds. The other brokers must find it by their last good result.
func failDNS(ctx context.Context, w *World) error {
	ctx = context.WithoutCancel(ctx)
	victims, led := w.some(1), w.led(ctx) // operator commands need DNS
	heal := w.degradeDNS("down", w.NameServers[:1], network.Rule{Cut: true})
	defer heal()
	second := w.NameServers[1]
	w.Events.Add("failing", second.Host.Name)
	second.Failing.Store(true)
	defer second.Failing.Store(false)
	w.kill(victims, led)
	time.Sleep(gossipNoticesDeath)
	return w.up(ctx, victims)
}

// After gossipNoticesDeath, the other brokers no longer connect to a killed broker, except as a seed.
const gossipNoticesDeath = 8 * time.Second

// degradeDNS applies a rule to the responses of name servers.
func (w *World) degradeDNS(what string, servers []*lab.NameServer, rule network.Rule) (heal func()) {
	for _, s := range servers {
		w.Events.Add(what, s.Host.Name)
		for _, h := range w.all() {
			w.Network.Set(s.Host, h, rule)
		}
	}
	return func() {
		w.Network.Heal()
		w.Events.Add("heal", "DNS")
	}
}

// restartBrokerAndGateway kills and starts both in turn. Afterwards, `cluster status` must reach all brokers.
func (w *World) restartBrokerAndGateway(ctx context.Context) error {
	victims, gateway := w.some(1), w.Gateways[w.Rand.IntN(len(w.Gateways))]
	w.kill(victims, nil)
	if err := w.up(ctx, victims); err != nil {
		return err
	}
	w.Events.Add("kill -9", gateway.Name)
	gateway.Kill()
	if err := w.startGateway(ctx, gateway); err != nil {
		return err
	}
	ctx, cancel := w.within(ctx, time.Minute)
	defer cancel()
	return w.Healthy(ctx)
}
