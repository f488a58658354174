package connect

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/awsconfig"
	"shardstream/internal/values"
)

// profile is the profile of --profile, or else of AWS_PROFILE. It is empty if neither is set.
type profile struct {
	sdk.Profile
	name    string
	command *kong.Context
	// ambient means that AWS_PROFILE has named the profile. As in the AWS CLI, all other settings then override it.
	ambient bool
	err     error // why an ambient profile is unreadable, which matters only to a command that needs its address
}

func loadProfile(command *kong.Context, name string) (p profile, err error) {
	p = profile{name: name, command: command}
	if name == "" {
		p.name = cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"))
		p.ambient = p.name != ""
	}
	if p.name == "" {
		return p, nil
	}
	if p.Profile, err = sdk.LoadProfile(p.name); err != nil {
		err = fmt.Errorf("%s: %w", p.title(), err)
	}
	if p.ambient {
		p.err, err = err, nil
	}
	return p, err
}

func (p profile) title() string {
	if p.ambient {
		return "profile " + p.name + " (from AWS_PROFILE)"
	}
	return fmt.Sprintf("profile %s (%s)", p.name, cli.OriginOf(p.command, "profile").Text)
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
	if p.ambient {
		return cli.ByAWSProfile
	}
	if named := cli.OriginOf(p.command, "profile").Rank; named <= cli.ByFile {
		return named
	}
	return cli.ByProfile
}

func (p profile) origin() cli.Origin {
	return cli.Origin{Rank: p.rank(), Text: "from profile " + p.name}
}

// isOrigin reports whether a value is from a profile that a suggested command can name with --profile.
func (p profile) isOrigin(o cli.Origin) bool { return p.name != "" && !p.ambient && o == p.origin() }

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

// CheckProfile implements Command.
func (f *EndpointFlags) CheckProfile() error {
	p := f.profile
	needsRegion := f.Endpoint == "aws" && f.regionFrom.Rank <= p.rank()
	if needsRegion && p.isDamaged() {
		return cli.Usagef("%s: %w", p.title(), p.Flaw)
	}
	return p.checkAddress(f.from, "endpoint", "add --endpoint URL or --endpoint aws")
}

// CheckProfile implements Command.
func (f *BrokerFlags) CheckProfile() error {
	if p := f.profile; p.ambient && p.err == nil && p.Endpoint == "" && !p.ExpectsAddresses && !p.isDamaged() {
		return nil // the profile names no cluster, and has only a key, such as that for a backup's bucket
	}
	return f.profile.checkAddress(f.from, "brokers", "add --broker")
}

// CheckProfile implements Command. It checks the address that takes precedence. View and Gateway compare the other one with it.
func (f *ClusterFlags) CheckProfile() error {
	if endpoint, brokers := f.strengths(); brokers > endpoint {
		return f.brokers.CheckProfile()
	}
	return f.EndpointFlags.CheckProfile()
}

// isDamaged reports whether the profile has a flaw other than that it exists only in the credentials file.
func (p profile) isDamaged() bool { return p.Flaw != nil && !errors.Is(p.Flaw, awsconfig.ErrNoSection) }

// checkAddress returns an error if the user has selected a profile, but the command would use an address that may be another
// cluster's. address is the origin of that address. It is safe if it overrides the profile, if it comes from the intact
// profile, or if the user has set it elsewhere and the profile has only an access key. A flawed profile is an error, because
// the AWS SDK skips the lines that it can't read, so a mistake looks like a missing address. noun and fix complete the message.
func (p profile) checkAddress(address cli.Origin, noun, fix string) error {
	switch {
	case p.name == "", address.Rank > p.rank(), address == p.origin() && !p.isDamaged():
		return nil
	case p.err != nil:
		return cli.Usagef("%w", p.err)
	case address.Rank != cli.ByDefault && !p.ExpectsAddresses && !p.isDamaged(): // the profile has only the key for that address
		return nil
	case p.Flaw != nil:
		return cli.Usagef("%s: %w; correct the file, or %s", p.title(), p.Flaw, fix)
	}
	return cli.Usagef("%s names no %s: %s, or set the address in the profile as docs/reference/settings.md shows", p.title(), noun, fix)
}
