package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

//go:embed VERSION
var versionFile string

// version replaces the content of VERSION if the linker sets it (-X main.version=1.2.3).
var version string

type versionCmd struct {
	JSON bool `name:"json" help:"Print JSON."`
}

type buildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Time     string `json:"commitTime,omitempty"` // of the commit, RFC 3339
	Modified bool   `json:"modified,omitempty"`   // built from a work tree with uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func readBuildInfo() buildInfo {
	b := buildInfo{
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

// short returns the version and the commit as one word.
func (b buildInfo) short() string {
	if b.Commit == "" {
		return b.Version
	}
	return b.Version + "-" + b.Commit[:min(7, len(b.Commit))]
}

func (c *versionCmd) Run(e *env) error {
	b := readBuildInfo()
	if c.JSON {
		return printLine(e.stdout, b)
	}
	line := "shardstream " + b.Version
	if b.Commit != "" {
		line += " (commit " + b.Commit[:min(12, len(b.Commit))]
		if b.Modified {
			line += ", modified"
		}
		line += ")"
	}
	_, err := fmt.Fprintf(e.stdout, "%s %s %s\n", line, b.Go, b.Platform)
	return err
}
