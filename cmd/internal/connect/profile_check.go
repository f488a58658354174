package connect

import "shardstream/cmd/internal/cli"

// CheckProfile implements Command.
func (f *EndpointFlags) CheckProfile() error {
	return f.profile.checkAddress(f.from, "endpoint", "add --endpoint URL or --endpoint aws")
}

// CheckProfile implements Command.
func (f *BrokerFlags) CheckProfile() error {
	if p := f.profile; p.ambient && p.err == nil && p.Endpoint == "" && !p.HasServices {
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

// checkAddress returns an error if the user has selected a profile, but the command would use an address that may be another
// cluster's. The AWS SDK skips the lines that it can't read, so a mistake in a profile looks like a missing address.
func (p profile) checkAddress(address cli.Origin, noun, fix string) error {
	switch {
	case p.name == "", address == p.origin(), address.Rank > p.rank():
		return nil
	case address.Rank != cli.ByDefault && !p.HasServices: // the profile has only the key for that address
		return nil
	case p.err != nil:
		return cli.Usagef("%w", p.err)
	}
	return cli.Usagef("%s names no %s: %s, or set the address in the profile as docs/reference/settings.md shows", p.title(), noun, fix)
}
