package member

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/wait"
)

const (
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
	// rejoinEvery is how often, on average, a node that has found others tries the seeds again.
	// After a long partition, two parts of a cluster have forgotten each other, and only the seeds
	// connect them again.
	rejoinEvery = 15 * time.Second
	// warnEvery is the minimum time between two warnings about the same seed.
	warnEvery = time.Minute
)

// seek joins the seeds until ctx ends. It never gives up, because the other nodes and
// their DNS names may appear later.
func (g *Group) seek(ctx context.Context) {
	if len(g.cfg.Seeds) == 0 {
		close(g.seedsTried)
		return
	}
	backoff := wait.Backoff{First: firstPause, Max: lastPause}
	pause := backoff.First
	started := time.Now()
	warned := make(map[string]time.Time)
	closeSeedsTried := sync.OnceFunc(func() { close(g.seedsTried) })
	for {
		foundOthers, problems := g.seekOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		if !foundOthers {
			for _, seed := range g.cfg.Seeds {
				if err := problems[seed]; errors.Is(err, errForeign) {
					g.foreign.CompareAndSwap(nil, &err)
				}
			}
		}
		closeSeedsTried()
		now := time.Now()
		for seed, err := range problems {
			// Do not warn about a silent seed in the first seconds, or if the node
			// has found others.
			mistake := errors.Is(err, errNoGossip) || errors.Is(err, errRefused)
			aloneTooLong := !foundOthers && now.Sub(started) > 3*time.Second
			if (mistake || aloneTooLong) && now.Sub(warned[seed]) > warnEvery {
				warned[seed] = now
				g.logger.Warn("cannot join through this seed; will retry", "seed", seed, "reason", err)
			}
		}
		delay := pause
		pause = backoff.Next(pause)
		if foundOthers {
			pause, delay = backoff.First, rejoinEvery
		}
		if wait.For(ctx, delay/2+rand.N(delay)) != nil {
			return
		}
	}
}

// seekOnce joins all addresses of all seeds that are not members yet. foundOthers reports
// whether another node is alive; problems has an error for each seed that failed.
func (g *Group) seekOnce(ctx context.Context) (foundOthers bool, problems map[string]error) {
	problems = make(map[string]error)
	g.cfg.Resolver.Prefetch(g.cfg.Seeds...)
	for _, seed := range namesLast(g.cfg.Seeds) {
		addresses, err := g.resolve(ctx, seed)
		if err != nil {
			problems[seed] = err
			continue
		}
		for _, address := range addresses {
			if ctx.Err() != nil {
				return foundOthers, problems
			}
			if address == g.address || g.isAlive(address) {
				continue
			}
			if _, err := g.list.Join([]string{address}); err != nil {
				problems[seed] = explain(address, err)
			}
		}
	}
	for _, m := range g.Members() {
		if m.State == Alive && m.NodeID != g.cfg.Facts.NodeID {
			foundOthers = true
		}
	}
	return foundOthers, problems
}

// namesLast orders the seeds so that slow DNS does not delay those that are IP addresses.
func namesLast(seeds []string) []string {
	var ips, names []string
	for _, seed := range seeds {
		if dns.IsName(dns.Host(seed)) {
			names = append(names, seed)
		} else {
			ips = append(ips, seed)
		}
	}
	return append(ips, names...)
}

// Foreign returns the refusal of a seed that belongs to another cluster, nil if there
// was none. It ignores refusals that came while this node had found other members.
func (g *Group) Foreign() error {
	if err := g.foreign.Load(); err != nil {
		return *err
	}
	return nil
}

// resolve returns all addresses of a seed, as IP:PORT.
func (g *Group) resolve(ctx context.Context, seed string) ([]string, error) {
	host, port, err := net.SplitHostPort(seed)
	if err != nil {
		return nil, err
	}
	ips, err := g.cfg.Resolver.Lookup(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("DNS lookup failed: %w", err)
	}
	slices.Sort(ips)
	addresses := make([]string, 0, len(ips))
	for _, ip := range slices.Compact(ips) {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses, nil
}

// isAlive reports whether a live member has this gossip address.
func (g *Group) isAlive(address string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.seen {
		if m.Gossip == address && m.State == Alive {
			return true
		}
	}
	return false
}

var (
	errNoGossip = errors.New("the seed responds, but does not speak gossip: --join takes a node's gossip port (by default 7072), not its gRPC, raft or HTTP port; if the seed has --certs, this node needs --certs too")
	errRefused  = errors.New("refused")
	errForeign  = fmt.Errorf("%w: another cluster", errRefused)
)

// otherClusterPhrase is part of admit's refusal. memberlist's Join returns only the text of that error.
const otherClusterPhrase = "belongs to cluster"

// explain rewrites a memberlist join error for operators.
func explain(address string, err error) error {
	text := err.Error()
	switch {
	case mtls.MentionsHandshake(text) && !strings.Contains(text, "deadline"), strings.Contains(text, "tls: "):
		_, reason, _ := strings.Cut(text, "failed to join "+address+": ")
		return fmt.Errorf("%w: %s", errRefused, strings.TrimSpace(reason))
	case strings.Contains(text, "invalid msgType"), strings.Contains(text, "EOF"), strings.Contains(text, "connection reset"),
		strings.Contains(text, "msgpack"), strings.Contains(text, "decode"):
		return fmt.Errorf("%s: %w", address, errNoGossip)
	case strings.Contains(text, otherClusterPhrase):
		_, reason, _ := strings.Cut(text, "failed to join "+address+": ")
		return fmt.Errorf("%w: %s", errForeign, strings.TrimSpace(reason))
	case strings.Contains(text, "not encrypted"), strings.Contains(text, "encrypt"), strings.Contains(text, "decrypt"):
		return fmt.Errorf("%w: %s has another gossip key, or only one of the two nodes has one, or this is not a gossip port (by default 7072)", errRefused, address)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op
	}
	return errors.New(strings.Join(strings.Fields(text), " "))
}
