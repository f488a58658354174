package brokers

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

// This file chooses the broker for calls that any broker can answer. The seeds are the addresses in --brokers.

// lookupWait is how long a slow name may delay the other candidates. Its lookup continues afterwards.
const lookupWait = 500 * time.Millisecond

// candidates returns the addresses to try: the brokers in the metadata, plus the seeds if those
// brokers do not answer. The watched broker comes first, unless the parameter another is true. The
// rest follow, least recently tried first. Ties are random, so that gateways spread over the brokers.
func (p *Pool) candidates(ctx context.Context, another bool) []string {
	p.mu.Lock()
	members, fruitless := p.members, p.fruitless
	p.mu.Unlock()
	list := slices.Clone(members)
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	// Resolve the seeds only if no member has answered. A slow resolver must not delay
	// calls to a living broker.
	if fruitless >= len(members) {
		seeds := p.resolve(ctx)
		rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
		for _, s := range seeds {
			if !slices.Contains(list, s) {
				list = append(list, s)
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	slices.SortStableFunc(list, func(a, b string) int { return cmp.Compare(p.tried[a], p.tried[b]) })
	if i := slices.Index(list, p.current); i > 0 && !another {
		list = slices.Insert(slices.Delete(list, i, i+1), 0, p.current)
	}
	return list
}

// resolve returns all addresses of the seeds. A name that does not resolve stays in the list, so that
// dialing it reports the reason.
func (p *Pool) resolve(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	p.resolver.Prefetch(p.seeds...)
	var list []string
	for _, s := range p.seeds {
		host, port, _ := net.SplitHostPort(s) // New has validated the seeds
		hosts, err := p.resolver.Lookup(ctx, host)
		if err != nil {
			hosts = []string{host}
		}
		for _, h := range hosts {
			list = append(list, net.JoinHostPort(h, port))
		}
	}
	return list
}

// isSeed reports whether a seed resolves to the address now. An earlier result does not count, because
// another cluster may have taken over that address.
func (p *Pool) isSeed(ctx context.Context, address string) bool {
	p.resolver.Prefetch(p.seeds...)
	return slices.ContainsFunc(p.seeds, func(seed string) bool {
		host, port, _ := net.SplitHostPort(seed)
		ips, _ := p.resolver.LookupFresh(ctx, host)
		return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, port) == address })
	})
}

// chosen records that the pool tries an address now.
func (p *Pool) chosen(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.choices++
	p.fruitless++
	p.tried[address] = p.choices
}

// answered records that a broker has answered a call.
func (p *Pool) answered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fruitless = 0
}

// alive records that the watch of a broker has received an event.
func (p *Pool) alive(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current, p.fruitless = address, 0
}

// lost records that the watch of a broker has ended.
func (p *Pool) lost(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == address {
		p.current = ""
	}
}
