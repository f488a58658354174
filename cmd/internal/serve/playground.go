package serve

import (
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
	BasePort      int    `default:"7100" placeholder:"PORT" help:"Node i listens on this port plus 10*i (gRPC) and on the next three ports (raft, gossip, HTTP) (${default})."`
	GatewayListen string `name:"gateway-listen" default:"127.0.0.1:4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API (${default}). No gateway when empty."`
	Insecure      bool   `help:"Allow a --gateway-listen that other machines can reach. They get full access."`
	Restart       bool   `help:"Restart a process one second after it ends, as systemd would."`
	accountFlag
	acknowledgeFlag
	functionFlag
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
  kill -9 $(cat shardstream-playground/node-2/pid)
  shardstream fault cut-off node-1 --for 20s
  shardstream cluster status --watch`
}

func (c *PlaygroundCmd) Run(e *cli.Env, command *kong.Context) error {
	if c.BasePort < 1 || c.BasePort+10*c.Nodes+3 > 65535 {
		return cli.Usagef("--base-port %d: the ports up to %d would be used, and 65535 is the last one", c.BasePort, c.BasePort+10*c.Nodes+3)
	}
	if err := cli.CheckAccount(c.AccountID); err != nil {
		return err
	}
	if err := c.checkFunctions(); err != nil {
		return err
	}
	rehearsal, err := deployment.OpenRehearsal(c.Dir)
	if err != nil {
		return cli.Usagef("--dir: %w", err)
	}
	if c.StartupCheck { // the ports may be in use, because the playground may be running
		return nil
	}
	if cli.OriginOf(command, "acknowledge").Rank == cli.ByDefault {
		c.Acknowledge = "" // leaves the choice to a rehearsal's settings
	}
	scheme := "http://"
	if rehearsal != nil {
		scheme = "https://"
	}
	cfg := &playground.Config{
		Nodes: c.Nodes, Dir: c.Dir, BasePort: c.BasePort, GatewayListen: c.GatewayListen, Insecure: c.Insecure, Restart: c.Restart,
		Account: c.AccountID, Rehearsal: rehearsal,
		Acknowledge: c.Acknowledge, Functions: c.Function, CallTimeout: c.FunctionTimeout,
		Endpoint: scheme + connect.Reachable(c.GatewayListen), Keyring: filepath.Join(c.Dir, "keyring.yaml"), Out: e.Stdout, Logger: e.Log,
	}
	cfg.Console = cfg.Endpoint + console.PagePath
	if err := cfg.CheckPorts(); err != nil {
		return err
	}
	if c.GatewayListen != "" {
		l, err := listen("--gateway-listen", c.GatewayListen)
		if err != nil {
			return err
		}
		l.Close()
	}
	release, err := playground.Lock(c.Dir)
	if err != nil {
		return err
	}
	defer release()
	if rehearsal == nil { // a rehearsal's settings name its key service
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
	return playground.Run(e.Ctx, cfg)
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
