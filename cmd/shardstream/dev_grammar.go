package main

import (
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// skipOtherCommands returns an option that leaves all other commands out of the parser if args run dev.
// Building them would take a third of dev's start. A config file needs them, because it may have their keys.
func skipOtherCommands(args []string) kong.Option {
	namesConfig := func(arg string) bool { return strings.HasPrefix(arg, "--config") }
	if len(args) == 0 || args[0] != "dev" || slices.ContainsFunc(args, namesConfig) || os.Getenv("SHARDSTREAM_CONFIG") != "" {
		return kong.IgnoreFields()
	}
	var others []string
	for field := range reflect.TypeFor[commandLine]().Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); isCommand && field.Name != "Dev" {
			others = append(others, field.Name)
		}
	}
	return kong.IgnoreFields(`^commandLine\.(` + strings.Join(others, "|") + `)$`)
}
