package connect

import (
	"fmt"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

// profile is the profile of --profile. It is empty without that flag.
type profile struct {
	sdk.Profile
	name    string
	command *kong.Context
}

func loadProfile(command *kong.Context, name string) (p profile, err error) {
	if p = (profile{name: name, command: command}); name != "" {
		if p.Profile, err = sdk.LoadProfile(name); err != nil {
			err = fmt.Errorf("profile %s (%s): %w", name, cli.OriginOf(command, "profile").Text, err)
		}
	}
	return p, err
}

// overrides returns the origin of a flag, and whether the profile's value replaces the flag's value.
// A profile that only the config file names counts as much as that file.
func (p profile) overrides(flag, value string) (_ cli.Origin, replaces bool) {
	own, named := cli.OriginOf(p.command, flag), cli.OriginOf(p.command, "profile").Rank
	if named > cli.ByFile {
		named = cli.ByProfile
	}
	if value == "" || own.Rank > named {
		return own, false
	}
	return cli.Origin{Rank: named, Text: "from profile " + p.name}, true
}
