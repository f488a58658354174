package main

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

//go:embed VERSION
var versionFile string

// version replaces the content of VERSION if the linker sets it (-X main.version=1.2.3).
var version string

type versionCmd struct {
	JSON   bool     `name:"json" help:"Print JSON."`
	Server []string `arg:"" optional:"" passthrough:"" help:"A server to check, with the flags of its command line, such as: gateway --brokers 10.0.0.1:7070."`
}

func (versionCmd) Help() string {
	return `With --config, it also runs the startup checks of each server that the file has settings for. The checks read the files
that the settings name, so run them on the server's machine, with its environment. They change nothing and call no other
server, and the server may be running. If the server also gets flags on its command line, add that command line.

Examples:
  shardstream version
  shardstream version --config /etc/shardstream/gateway.yaml
  shardstream version --config settings.yaml broker --data-dir /data --join 10.0.0.1:7072`
}

// serversToCheck returns the command lines of the servers whose startup checks the user has asked for.
func (c *versionCmd) serversToCheck(parser *cli.Parser, command *kong.Context) (lines [][]string, _ error) {
	if len(c.Server) > 0 {
		return [][]string{c.Server}, nil
	}
	if cli.OriginOf(command, "config").Rank != cli.ByFlag { // with SHARDSTREAM_CONFIG, a script only wants the version
		return nil, nil
	}
	names, err := parser.ConfiguredServers(servers)
	for _, name := range names {
		lines = append(lines, []string{name})
	}
	return lines, err
}

// checkServers starts each server up to the point at which it would serve, dial or write. It returns the exit status of the
// first start that would fail.
func (c *versionCmd) checkServers(ctx context.Context, parser *cli.Parser, command *kong.Context, config string, stderr io.Writer) (status int) {
	lines, err := c.serversToCheck(parser, command)
	if err != nil {
		return parser.Finish(ctx, command, err)
	}
	for _, line := range lines {
		args := []string{line[0], cli.StartupCheckFlag, "--log-level=warn"}
		if config != "" {
			args = append(args, "--config", config)
		}
		result := run(ctx, append(args, line[1:]...), strings.NewReader(""), io.Discard, stderr)
		switch {
		case result == cli.ExitOK:
			fmt.Fprintf(stderr, "%s passes its startup checks\n", line[0])
		case len(c.Server) == 0:
			fmt.Fprintf(stderr, "%s would not start with this file alone; if it also gets flags, add \"%[1]s FLAGS\" to this command\n", line[0])
		}
		status = cmp.Or(status, result)
	}
	return status
}

func readBuildInfo() cli.BuildInfo {
	b := cli.BuildInfo{
		Version: cmp.Or(version, strings.TrimSpace(versionFile)),
		Go:      runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Time = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

func (c *versionCmd) Run(e *cli.Env) error {
	if len(c.Server) > 0 && !slices.Contains(servers, c.Server[0]) {
		return cli.Usagef("unexpected argument %s: want a server to check (%s)", c.Server[0], strings.Join(servers, ", "))
	}
	b := readBuildInfo()
	if c.JSON {
		return cli.PrintLine(e.Stdout, b)
	}
	line := "shardstream " + b.Version
	if b.Commit != "" {
		line += " (commit " + b.Commit[:min(12, len(b.Commit))]
		if b.Modified {
			line += ", modified"
		}
		line += ")"
	}
	_, err := fmt.Fprintf(e.Stdout, "%s %s %s\n", line, b.Go, b.Platform)
	return err
}
