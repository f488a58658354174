//go:build linux

package run

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/load"
)

// drawStyle chooses how the clients of an episode behave.
func drawStyle(cfg Config, n Nemesis, seed uint64) load.Style {
	rnd := rand.New(rand.NewPCG(seed, 3))
	s := load.Style{Stay: rnd.IntN(2) == 0, Quiet: rnd.IntN(3) == 0}
	if n.Needs != Previous { // the previous release may lack these features
		s.Encrypted, s.Limited = rnd.IntN(3) == 0 && !n.Unencrypted, rnd.IntN(5) == 0
		s.Queue, s.Leases, s.Auto = cfg.Queues, cfg.Leases, cfg.Auto
		s.Mappings = n.Needs == Mappings || cfg.Mappings && n.Needs != Clocks
	}
	if n.Needs == Keys {
		s.Encrypted, s.Quiet, s.KeysAway = true, true, true
	}
	if n.Light {
		s.Quiet, s.Auto = true, false // an on-demand stream would choose its own number of shards
	}
	return s
}

// The brokers get these settings as variables, because the previous release would refuse the flags.
const acknowledgeVariable, leadersVariable = "SHARDSTREAM_ACKNOWLEDGE", "SHARDSTREAM_LEADERS"

// settings holds the configuration of the cluster that differs between episodes.
type settings struct {
	acknowledge, leaders string // the values of the brokers' flags
	compression          string // of the stream; "" if the episode starts with the previous release
}

// drawSettings chooses the settings that cfg leaves open.
func drawSettings(cfg Config, n Nemesis, seed uint64) (s settings) {
	rnd := rand.New(rand.NewPCG(seed, 4))
	s.acknowledge = cmp.Or(cfg.Acknowledge, []string{"all", "two"}[rnd.IntN(2)])
	s.leaders = cmp.Or(cfg.Leaders, []string{"by-load", "by-load", "spread"}[rnd.IntN(3)])
	if n.Needs != Previous {
		s.compression = []string{"fast", "small"}[rnd.IntN(2)] // an encrypted stream compresses only on request
	}
	return s
}

func (s settings) String() string {
	text := s.acknowledge + ", " + s.leaders
	if s.compression != "" {
		text += ", " + s.compression
	}
	return text
}

// labConfig describes the cluster of an episode.
func labConfig(cfg Config, n Nemesis, seed uint64, dir string, style load.Style, s settings) lab.Config {
	c := lab.Config{
		Dir: dir, Program: cfg.Program, Brokers: cfg.Brokers, Gateways: 2, Seed: seed, Args: slices.Clone(n.Args),
		Insecure: cfg.Insecure, Keyring: style.Encrypted, Names: n.Names, LogPipes: n.LogPipes,
	}
	if style.Limited {
		c.Args = append(c.Args, "--shard-limits", "aws")
	}
	if style.Queue {
		c.GatewayArgs = []string{"--queues-on-provisioned"}
	}
	if style.Mappings {
		c.Prepare = n.nameFunctions
	}
	if style.Auto { // the cluster splits shards within an episode
		c.Args = append(c.Args, "--on-demand-interval", "1s", "--on-demand-split-rate", "50000", "--on-demand-max-shards", "12")
	}
	c.Env = func(node string) []string {
		return []string{acknowledgeVariable + "=" + s.acknowledge, leadersVariable + "=" + s.leaders, clockVariable + "=" + clockFile(dir, node)}
	}
	switch n.Needs {
	case Disks:
		c.Disks = powerDisks(cfg.PowerFS)
	case Clocks:
		c.Program = cfg.Clocks
	case Previous:
		c.Program = cfg.Before
	}
	return c
}

// These values of load.Config apply with Nemesis.Light.
const (
	lightSlowdown = 20
	lightProbe    = 4 * time.Second
)

// loadConfig describes the clients of an episode.
func (w *World) loadConfig(n Nemesis, seed uint64, style load.Style) load.Config {
	c := load.Config{
		Stream: stream, Shards: w.cfg.Shards, HTTP: w.HTTP(30 * time.Second), Writers: w.cfg.Writers, Seed: seed,
		Padding: n.Padding, Probe: w.cfg.Probe, Style: style, Observe: w.watcher.Observe,
	}
	if n.Light {
		c.Slowdown, c.Probe = lightSlowdown, lightProbe
	}
	for i := range w.Gateways {
		c.Endpoints = append(c.Endpoints, w.Endpoint(i))
	}
	return c
}

// attachClients lets the nemeses control and observe the clients.
func (w *World) attachClients(clients *load.Load, seed uint64) {
	w.mappings = clients.Mappings
	reshards := rand.New(rand.NewPCG(seed, 2))
	w.Reshard = func(ctx context.Context) error { return clients.Reshard(ctx, reshards, 2, 3*int(w.cfg.Shards)) }
	w.Acknowledged = func() int {
		_, acknowledged, _ := clients.Counts()
		return acknowledged
	}
	w.Pause = func(on bool) {
		w.setIdle(on)
		clients.Pause(on)
	}
}

// chooseTargets lists the streams at whose leaders faults aim, and checks that each has a leader.
func (w *World) chooseTargets(ctx context.Context, clients *load.Load, style load.Style) error {
	if !w.cfg.Aim {
		return nil
	}
	if style.Queue {
		w.ledgers = append(w.ledgers, "queue/"+clients.QueueID())
	}
	if style.Leases || style.Mappings {
		w.ledgers = append(w.ledgers, "leases/store")
	}
	if style.Mappings { // they depend on the shards as much as on their checkpoints
		w.ledgers = append(w.ledgers, stream)
	}
	for _, ledger := range w.ledgers {
		w.aimAt(ctx, ledger)
		if w.target == nil {
			return fmt.Errorf("stream describe shows no leader of %s", ledger)
		}
	}
	return nil
}
