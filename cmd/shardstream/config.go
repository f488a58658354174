package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v3"

	"shardstream/internal/yamlfile"
)

// configFile resolves flags from the YAML file that --config names:
//
//	log-format: json            # for every command that has the flag
//	listen: 0.0.0.0:4567
//	dev:                        # only for "shardstream dev"
//	  stream: [orders:4, clicks]
//	cluster:
//	  recover: {broker: "10.0.0.1:7070"}
//
// It skips flags without an environment variable, such as --yes: they are not settings.
// It also skips flags whose environment variable is set, because the environment
// overrides the file, but kong asks resolvers first.
type configFile struct {
	loaded bool
	values map[string]any
	err    error // reported by run, because kong would prefix an unrelated flag's name
}

var _ kong.Resolver = (*configFile)(nil)

// Validate does nothing: readConfig checks the file.
func (f *configFile) Validate(*kong.Application) error { return nil }

// Resolve returns the file's value for a flag, nil if there is none.
func (f *configFile) Resolve(ctx *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if !f.loaded {
		f.loaded = true
		f.values, f.err = readConfig(ctx)
	}
	if f.err != nil || !isSetting(flag) || isInEnvironment(flag) {
		return nil, nil
	}
	// The command's own section overrides those of its parents.
	for n := ctx.Selected(); n != nil; n = n.Parent {
		if v, ok := section(f.values, n)[flag.Name]; ok {
			return flagValue(v), nil
		}
	}
	return nil, nil
}

func isInEnvironment(flag *kong.Flag) bool {
	return slices.ContainsFunc(flag.Envs, func(name string) bool {
		_, set := os.LookupEnv(name)
		return set
	})
}

// section returns the part of the file for a command, nil if there is none.
func section(values map[string]any, n *kong.Node) map[string]any {
	if n.Type == kong.CommandNode {
		sub, _ := section(values, n.Parent)[n.Name].(map[string]any)
		return sub
	}
	return values
}

// flagValue converts a YAML value to a form that kong parses like a command-line argument.
func flagValue(v any) any {
	switch v := v.(type) {
	case []any:
		words := make([]any, len(v))
		for i, w := range v {
			words[i] = fmt.Sprint(w)
		}
		return words
	case nil: // readConfig has taken the key for an empty section, as certs names a command too
		return ""
	case bool:
		return v
	}
	return fmt.Sprint(v)
}

func readConfig(ctx *kong.Context) (map[string]any, error) {
	path := ""
	for _, flag := range ctx.Model.Flags {
		if flag.Name == "config" {
			path, _ = ctx.FlagValue(flag).(string)
		}
	}
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err
		}
		return nil, fmt.Errorf("config file %s: %w", path, err)
	}
	values := map[string]any{}
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err = d.Decode(&values); err == nil {
		err = yamlfile.CheckEnd(d)
	}
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("config file %s: %s", path, strings.Join(strings.Fields(err.Error()), " "))
	}
	unknown, blank := wrongKeys(values, ctx.Model.Node, "")
	slices.Sort(unknown)
	slices.Sort(blank)
	switch {
	case len(unknown) > 0:
		return nil, fmt.Errorf("config file %s: unknown key %s", path, strings.Join(unknown, ", "))
	case len(blank) > 0:
		return nil, fmt.Errorf("config file %s: no value for %s: give one, or remove the key to get the default", path, strings.Join(blank, ", "))
	}
	return values, nil
}

// wrongKeys returns the keys that are neither a subcommand's section nor a flag of the
// command, its parents or its subcommands. It also returns the flags without a value.
func wrongKeys(values map[string]any, n *kong.Node, prefix string) (unknown, blank []string) {
next:
	for key, value := range values {
		for _, child := range n.Children {
			if child.Name != key {
				continue
			}
			switch sub := value.(type) {
			case nil:
				continue next
			case map[string]any:
				u, b := wrongKeys(sub, child, prefix+key+".")
				unknown, blank = append(unknown, u...), append(blank, b...)
				continue next
			}
		}
		if _, isMap := value.(map[string]any); isMap || !hasFlag(n, key) {
			unknown = append(unknown, prefix+key)
		} else if value == nil {
			blank = append(blank, prefix+key)
		}
	}
	return unknown, blank
}

func hasFlag(n *kong.Node, name string) bool {
	for p := n.Parent; p != nil; p = p.Parent {
		if hasOwnFlag(p, name) {
			return true
		}
	}
	return hasFlagBelow(n, name)
}

func hasFlagBelow(n *kong.Node, name string) bool {
	return hasOwnFlag(n, name) ||
		slices.ContainsFunc(n.Children, func(c *kong.Node) bool { return hasFlagBelow(c, name) })
}

func hasOwnFlag(n *kong.Node, name string) bool {
	return slices.ContainsFunc(n.Flags, func(f *kong.Flag) bool { return f.Name == name && isSetting(f) })
}

// isSetting reports whether the flag may be in the file.
func isSetting(f *kong.Flag) bool { return f.Name != "config" && len(f.Envs) > 0 }
