package connect

import (
	"fmt"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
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
func (p profile) overrides(flag, value string) (_ cli.Origin, replaces bool) {
	own := cli.OriginOf(p.command, flag)
	if value == "" || own.Rank > p.rank() {
		return own, false
	}
	return p.origin(), true
}

// rank returns the rank of the profile's values. A profile that only the config file names counts as much as that file.
func (p profile) rank() cli.Rank {
	if named := cli.OriginOf(p.command, "profile").Rank; named <= cli.ByFile {
		return named
	}
	return cli.ByProfile
}

func (p profile) origin() cli.Origin {
	return cli.Origin{Rank: p.rank(), Text: "from profile " + p.name}
}

func (p profile) isOrigin(o cli.Origin) bool { return p.name != "" && o == p.origin() }

// parseBrokers reads a profile's comma-separated addresses.
func parseBrokers(list string) (brokers []string, _ error) {
	for word := range strings.SplitSeq(list, ",") {
		address, err := values.Address(strings.TrimSpace(word), "7070")
		if err != nil {
			return nil, fmt.Errorf("broker %s: %w", word, err)
		}
		brokers = append(brokers, address)
	}
	return brokers, nil
}
