package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"shardstream/cmd/internal/cli"
)

//go:embed VERSION
var versionFile string

// version replaces the content of VERSION if the linker sets it (-X main.version=1.2.3).
var version string

type versionCmd struct {
	JSON bool `name:"json" help:"Print JSON."`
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
