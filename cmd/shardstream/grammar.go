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

// skipOtherCommands returns an option that leaves all other commands out of the parser if args begin with a whole command.
// Building them is a large part of a start. A config file needs them, because it may have their keys.
func skipOtherCommands(args []string) kong.Option {
	root := reflect.TypeFor[commandLine]()
	namesConfig := func(arg string) bool { return strings.HasPrefix(arg, "--config") }
	hasConfig := slices.ContainsFunc(args, namesConfig) || os.Getenv("SHARDSTREAM_CONFIG") != ""
	if hasConfig || !leadsToLeaf(root, args) || slices.Contains(aboutAllCommands, args[0]) {
		return kong.IgnoreFields()
	}
	var others []string
	for name, field := range subcommands(root) {
		if name != args[0] {
			others = append(others, field.Name)
		}
	}
	return kong.IgnoreFields(`^commandLine\.(` + strings.Join(others, "|") + `)$`)
}

// firstCommand returns the top-level command in args without parsing them, or "". Each flag before a command that runs has a value.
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

// leadsToLeaf reports whether args name subcommands until there is none. Otherwise an error may suggest any command.
func leadsToLeaf(command reflect.Type, args []string) bool {
	below := subcommands(command)
	if len(below) == 0 || len(args) == 0 {
		return len(below) == 0
	}
	field, found := below[args[0]]
	return found && leadsToLeaf(field.Type, args[1:])
}

// subcommands returns a command's subcommands by the names of their fields, in lower case.
func subcommands(command reflect.Type) map[string]reflect.StructField {
	all := make(map[string]reflect.StructField)
	for field := range command.Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); isCommand {
			all[strings.ToLower(field.Name)] = field
		}
	}
	return all
}
