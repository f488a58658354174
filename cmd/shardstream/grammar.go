package main

import (
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// aboutAllCommands lists the commands that describe the others.
var aboutAllCommands = []string{"help", "complete", "completion", "manual"}

// skipOtherCommands returns an option that leaves all other commands out of the parser if args begin with a command.
// Building them is a large part of a start. A config file needs them, because it may have their keys.
func skipOtherCommands(args []string) kong.Option {
	namesConfig := func(arg string) bool { return strings.HasPrefix(arg, "--config") }
	hasConfig := slices.ContainsFunc(args, namesConfig) || os.Getenv("SHARDSTREAM_CONFIG") != ""
	if hasConfig || len(args) == 0 || slices.Contains(aboutAllCommands, args[0]) {
		return kong.IgnoreFields()
	}
	var commands []string
	for field := range reflect.TypeFor[commandLine]().Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); isCommand {
			commands = append(commands, field.Name)
		}
	}
	own := slices.IndexFunc(commands, func(name string) bool { return strings.ToLower(name) == args[0] })
	if own < 0 { // the error may suggest any command
		return kong.IgnoreFields()
	}
	return kong.IgnoreFields(`^commandLine\.(` + strings.Join(slices.Delete(commands, own, own+1), "|") + `)$`)
}

// firstCommand returns the top-level command in args without parsing them, or "". It assumes that each flag before the command
// has a value. Only flags such as --help and --version have none, and with those no command runs.
func firstCommand(args []string) string {
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case !strings.HasPrefix(arg, "-"):
			return arg
		case arg != "--" && !strings.Contains(arg, "="):
			i++
		}
	}
	return ""
}
