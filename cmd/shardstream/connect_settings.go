package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/sdk"
)

// rank orders the places that can set a flag. A higher rank overrides a lower one.
type rank int

const (
	byDefault rank = iota
	byFile
	byVariable
	byProfile // that a flag or a variable names
	byFlag
)

// origin is the place that has set a flag.
type origin struct {
	rank rank
	text string // such as "from AWS_ENDPOINT_URL"
}

func originOf(command *kong.Context, name string) origin {
	for _, p := range command.Path {
		if p.Flag != nil && p.Flag.Name == name && p.Resolved {
			return origin{byFile, "from the config file"}
		} else if p.Flag != nil && p.Flag.Name == name {
			return origin{byFlag, "from --" + name}
		}
	}
	for _, f := range command.Flags() {
		for _, variable := range f.Envs {
			if f.Name == name && os.Getenv(variable) != "" {
				return origin{byVariable, "from " + variable}
			}
		}
	}
	return origin{byDefault, "the default"}
}

// BeforeReset makes the command ignore AWS's variables if they are empty, as AWS's tools do. kong calls it.
func (*cli) BeforeReset(command *kong.Context) error {
	for _, f := range command.Flags() {
		f.Envs = slices.DeleteFunc(slices.Clone(f.Envs), func(variable string) bool {
			value, set := os.LookupEnv(variable)
			return set && value == "" && strings.HasPrefix(variable, "AWS_")
		})
		f.Tag.Envs = f.Envs
	}
	return nil
}

// profile is the profile of --profile. It is empty without that flag.
type profile struct {
	sdk.Profile
	name    string
	command *kong.Context
}

func loadProfile(command *kong.Context, name string) (p profile, err error) {
	if p = (profile{name: name, command: command}); name != "" {
		if p.Profile, err = sdk.LoadProfile(name); err != nil {
			err = fmt.Errorf("profile %s (%s): %w", name, originOf(command, "profile").text, err)
		}
	}
	return p, err
}

// overrides returns the origin of a flag, and whether the profile's value replaces the flag's value.
// A profile that only the config file names counts as much as that file.
func (p profile) overrides(flag, value string) (_ origin, replaces bool) {
	own, named := originOf(p.command, flag), originOf(p.command, "profile").rank
	if named > byFile {
		named = byProfile
	}
	if value == "" || own.rank > named {
		return own, false
	}
	return origin{named, "from profile " + p.name}, true
}
