package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/deployment"
	"shardstream/cmd/internal/playground"
	"shardstream/gateway/access/kms"
	"shardstream/gateway/console"
	"shardstream/internal/child"
)

// PlaygroundCmd is `shardstream playground`: a cluster on this machine.
type PlaygroundCmd struct {
	Nodes         int    `default:"3" placeholder:"N" want:"1 to 50" help:"Number of brokers (${default})."`
	Dir           string `default:"./shardstream-playground" placeholder:"DIR" help:"Directory for data, logs and process ids. The data is still there after a restart (${default})."`
	BasePort      int    `default:"7100" placeholder:"PORT" help:"Node i listens on this port plus 10*i (gRPC) and on the next three ports (raft, gossip, HTTP). With 0, the playground finds free ports (${default})."`
	GatewayListen string `name:"gateway-listen" default:"127.0.0.1:4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API (${default}). Port 0 stands for --base-port. No gateway when empty."`
	Insecure      bool   `help:"Allow a --gateway-listen that other machines can reach. They get full access."`
	Restart       bool   `help:"Restart a process one second after it ends, as systemd would."`
	accountFlag
	acknowledgeFlag
	functionFlag
	playgroundTestFlags `group:"For tests:"`
	checkFlag
}

func (PlaygroundCmd) Help() string {
	return `Runs real broker processes on loopback with a gateway in front of them. Kill or pause some and see what happens.
Node i is called node-i. Its data, its log and its process id are in DIR/node-i. Ctrl-C stops all.
The other commands need no flags: port 7070, their default for --broker, leads to a broker that works.

If 'shardstream cluster init localhost' has created DIR, the cluster has TLS and access keys, and uses DIR/settings.yaml.

Examples:
  shardstream playground
  shardstream playground --nodes 5 --dir /tmp/pg --restart
  shardstream playground --dir cluster
  shardstream playground --ephemeral --base-port 0 --gateway-listen 127.0.0.1:0 --ready-file ready.json --exit-with-parent
  kill -9 $(cat shardstream-playground/node-2/pid)
  shardstream fault cut-off node-1 --for 20s
  shardstream cluster status --watch`
}

func (c *PlaygroundCmd) Run(e *cli.Env, command *kong.Context) (err error) {
	ready := &readyFile{path: c.ReadyFile}
	if err := ready.check(); err != nil {
		return err
	}
	if !c.StartupCheck { // before the other checks, so that a failed start leaves no stale ready file
		if err := ready.removeEarlier(); err != nil {
			return err
		}
	}
	seeds, err := parseSeeds(c.Stream)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	cfg, err := c.config(e, command)
	if err != nil || c.StartupCheck { // the startup check skips the ports, which a running playground would hold
		return err
	}
	ctx, stop := context.WithCancel(e.Ctx)
	defer stop()
	if c.ExitWithParent {
		e.StopWithParent(stop)
	}
	releasePorts, err := reservePorts(cfg)
	if err != nil {
		return err
	}
	defer releasePorts()
	if c.Ephemeral {
		var remove func() error
		if cfg.Dir, remove, err = makeEphemeralDir(e.Log); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
	}
	defer ready.remove()
	cfg.Serving = func() error { return announce(ctx, e, cfg, seeds, ready) }
	return runPlayground(ctx, cfg)
}

// config checks the flags, and changes nothing outside the process.
func (c *PlaygroundCmd) config(e *cli.Env, command *kong.Context) (*playground.Config, error) {
	// Node i has four ports, from BasePort + 10*i on.
	lastPort := c.BasePort + 10*c.Nodes + 3
	needsGateway := c.ReadyFile != "" || len(c.Stream) > 0
	switch {
	case c.BasePort < 0 || lastPort > 65535:
		return nil, cli.Usagef("--base-port %d: the ports up to %d would be used, and 65535 is the last one", c.BasePort, lastPort)
	case c.Ephemeral && cli.OriginOf(command, "dir").Rank == cli.ByFlag:
		return nil, cli.Usagef("--ephemeral keeps no data, so it can't be used with --dir: remove one of them")
	case needsGateway && c.GatewayListen == "":
		return nil, cli.Usagef("--ready-file and --stream need a gateway: give --gateway-listen an address")
	}
	if err := cmp.Or(cli.CheckAccount(c.AccountID), c.checkFunctions()); err != nil {
		return nil, err
	}
	cfg := &playground.Config{
		Nodes: c.Nodes, Dir: c.Dir, BasePort: c.BasePort, GatewayListen: c.GatewayListen, Insecure: c.Insecure, Restart: c.Restart,
		Account: c.AccountID, Functions: c.Function, CallTimeout: c.FunctionTimeout,
		Ephemeral: c.Ephemeral, TransitionDelay: c.TransitionDelay, Out: e.Stdout, Logger: e.Log,
	}
	if cli.OriginOf(command, "acknowledge").Rank != cli.ByDefault { // otherwise a rehearsal's settings choose
		cfg.Acknowledge = c.Acknowledge
	}
	if c.Ephemeral {
		return cfg, nil
	}
	var err error
	if cfg.Rehearsal, err = deployment.OpenRehearsal(c.Dir); err != nil {
		return nil, cli.Usagef("--dir: %w", err)
	}
	if cfg.Rehearsal != nil && len(c.Stream) > 0 {
		return nil, cli.Usagef("--stream can't be used with a cluster that has access keys: run 'shardstream stream create' afterwards")
	}
	return cfg, nil
}

// reservePorts settles and checks the addresses in cfg.
func reservePorts(cfg *playground.Config) (release func(), _ error) {
	release, err := cfg.ReservePorts()
	if err != nil {
		return nil, err
	}
	scheme := "http://"
	if cfg.Rehearsal != nil {
		scheme = "https://"
	}
	cfg.Endpoint = scheme + connect.Reachable(cfg.GatewayListen)
	cfg.Console = cfg.Endpoint + console.PagePath
	if cfg.GatewayListen == "" {
		return release, nil
	}
	l, err := listen("--gateway-listen", cfg.GatewayListen)
	if err != nil {
		release()
		return nil, err
	}
	l.Close()
	return release, nil
}

// runPlayground takes the directory of cfg, and runs the cluster until ctx ends.
func runPlayground(ctx context.Context, cfg *playground.Config) error {
	release, err := playground.Lock(cfg.Dir)
	if err != nil {
		return err
	}
	defer release()
	cfg.Keyring = filepath.Join(cfg.Dir, "keyring.yaml")
	if cfg.Rehearsal == nil { // a rehearsal's settings name its key service
		if err := ensureKeyring(cfg.Keyring); err != nil {
			return fmt.Errorf("--dir: %w", err)
		}
	}
	guard, stopGuard, err := child.StartGuard("work-guard")
	if err != nil {
		return err
	}
	defer stopGuard()
	cfg.Guard = guard
	// Only the playground at the default endpoint takes the brokers' default address too, so that both
	// defaults lead to one cluster.
	if (connect.EndpointFlags{Endpoint: cfg.Endpoint}).IsDefault() {
		if cfg.Operator, err = net.Listen("tcp", "127.0.0.1:7070"); err == nil {
			defer cfg.Operator.Close()
		}
	}
	return playground.Run(ctx, cfg)
}

// ensureKeyring creates a keyring unless the file exists.
func ensureKeyring(path string) error {
	f := &kms.KeyringFile{}
	if _, err := f.Add(time.Now()); err != nil {
		return err
	}
	if err := f.Write(path, true); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
