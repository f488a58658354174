package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// Kong splits a name at its digits, so a flag with a digit needs the tag env.
func TestEachSettingHasTheDocumentedVariable(t *testing.T) {
	parser, err := kong.New(new(commandLine), kong.DefaultEnvars("SHARDSTREAM"))
	must(t, err)
	must(t, kong.Visit(parser.Model, func(n kong.Visitable, next kong.Next) error {
		if f, ok := n.(*kong.Flag); ok && len(f.Envs) > 0 {
			if want := "SHARDSTREAM_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")); !slices.Contains(f.Envs, want) {
				t.Errorf("--%s has the variables %v, and not %s", f.Name, f.Envs, want)
			}
		}
		return next(nil)
	}))
}
