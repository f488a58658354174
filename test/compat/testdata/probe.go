// The tests build the program with this file beside its call of kong.New, and with that call replaced
// by printFacts. Help shows neither hidden flags and aliases nor all defaults.

package main

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
)

// printFacts prints the facts of the command line, and exits.
func printFacts(grammar any, options ...kong.Option) (*kong.Kong, error) {
	parser, err := kong.New(grammar, options...)
	if err != nil {
		return nil, err
	}
	printFlagFacts("shardstream", parser.Model.Flags, true)
	for _, n := range parser.Model.Children {
		printCommandFacts("shardstream", n, nil, true)
	}
	os.Exit(0)
	return nil, nil
}

// inConfig is false below a command's alias, which names no section of the config file.
func printCommandFacts(parent string, n *kong.Node, inherited []*kong.Flag, inConfig bool) {
	flags := slices.Concat(inherited, n.Flags)
	for _, name := range append([]string{n.Name}, n.Aliases...) {
		command, inConfig := parent+" "+name, inConfig && name == n.Name
		for _, child := range n.Children {
			printCommandFacts(command, child, flags, inConfig)
		}
		if len(n.Children) > 0 {
			continue
		}
		fmt.Println("command " + command)
		for i, arg := range n.Positional {
			printValueFact(fmt.Sprintf("argument %s #%d", command, i+1), arg)
		}
		printFlagFacts(command, flags, inConfig)
	}
}

func printFlagFacts(command string, flags []*kong.Flag, inConfig bool) {
	for _, f := range flags {
		var properties []string
		for _, variable := range f.Envs {
			properties = append(properties, "variable="+variable)
		}
		if f.Short != 0 {
			properties = append(properties, "short="+string(f.Short))
		}
		if f.Tag.Negatable != "" {
			properties = append(properties, "negatable")
		}
		for _, alias := range f.Aliases {
			printValueFact("flag "+command+" --"+alias, f.Value, properties...)
		}
		if inConfig && len(f.Envs) > 0 && f.Name != "config" {
			properties = append(properties, "config")
		}
		printValueFact("flag "+command+" --"+f.Name, f.Value, properties...)
	}
}

func printValueFact(subject string, v *kong.Value, properties ...string) {
	fields := append([]string{subject, "type=" + typeOfValue(v), "default=" + v.Default}, properties...)
	if !v.Required {
		fields = append(fields, "optional")
	}
	if v.Enum != "" {
		for _, value := range v.EnumSlice() {
			fields = append(fields, "value="+value)
		}
	}
	fmt.Println(strings.Join(fields, "\t"))
}

func typeOfValue(v *kong.Value) string {
	t := v.Target.Type()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch zero := reflect.Zero(t); {
	case t == reflect.TypeFor[time.Duration]():
		return "duration"
	case t.Kind() == reflect.Bool:
		return "bool"
	case t.Kind() == reflect.Slice:
		return "list"
	case zero.CanInt() || zero.CanUint():
		return "integer"
	case zero.CanFloat():
		return "number"
	case v.Tag.Type == "existingfile":
		return "file"
	}
	return "text"
}
