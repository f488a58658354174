package connect

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
)

// CheckProfile implements Command.
func (f *EndpointFlags) CheckProfile(warnings io.Writer) error {
	p := f.profile
	switch {
	case p.name == "":
		warnOfAWSProfile(warnings, f.title(), func(p sdk.Profile) bool {
			url, _ := values.URL(p.Endpoint)
			return p.EndpointErr != nil || p.Endpoint != "" && strings.TrimSuffix(url, "/") != strings.TrimSuffix(f.Endpoint, "/")
		})
	case f.from.Rank > p.rank():
	case p.EndpointErr != nil:
		return cli.Usagef("profile %s: %w", p.name, p.EndpointErr)
	case p.Endpoint == "":
		fmt.Fprintf(warnings, "warning: profile %s names no endpoint, so this command uses %s\n", p.name, f.title())
	}
	return nil
}

// CheckProfile implements Command.
func (f *BrokerFlags) CheckProfile(warnings io.Writer) error {
	p := f.profile
	title := fmt.Sprintf("broker %s (%s)", strings.Join(f.Broker, ","), f.from.Text)
	switch {
	case p.name == "":
		warnOfAWSProfile(warnings, title, func(p sdk.Profile) bool {
			if p.Broker == "" {
				return f.from.Rank == cli.ByDefault && (p.Endpoint != "" || cmp.Or(p.EndpointErr, p.BrokerErr) != nil)
			}
			brokers, _ := parseBrokers(p.Broker)
			return !slices.ContainsFunc(brokers, func(b string) bool { return slices.Contains(f.Broker, b) })
		})
	case f.from.Rank > p.rank():
	case p.BrokerErr != nil:
		return cli.Usagef("profile %s: %w", p.name, p.BrokerErr)
	case p.Broker == "":
		fmt.Fprintf(warnings, "warning: profile %s names no brokers, so this command uses %s\n", p.name, title)
	}
	return nil
}

// CheckProfile implements Command. It checks the address that takes precedence. Reach and Gateway compare the other one with it.
func (f *ClusterFlags) CheckProfile(warnings io.Writer) error {
	endpoint, brokers := f.strengths()
	p := f.profile
	if p.name != "" && max(f.from.Rank, f.brokers.from.Rank) < p.rank() {
		if err := cmp.Or(p.EndpointErr, p.BrokerErr); err != nil {
			return cli.Usagef("profile %s: %w", p.name, err)
		}
	}
	if brokers > endpoint {
		return f.brokers.CheckProfile(warnings)
	}
	return f.EndpointFlags.CheckProfile(warnings)
}

// warnOfAWSProfile warns if the profile of AWS_PROFILE names another address than the one in use. Scripts rely on that
// variable selecting only the access key.
func warnOfAWSProfile(warnings io.Writer, used string, namesAnother func(sdk.Profile) bool) {
	name := os.Getenv("AWS_PROFILE")
	if name == "" {
		return
	}
	p, err := sdk.LoadProfile(name)
	if err == nil && namesAnother(p) { // a command that needs the key reports the error
		fmt.Fprintf(warnings, "warning: this command uses %s, not the address in profile %s, because AWS_PROFILE selects only "+
			"the access key; --profile and SHARDSTREAM_PROFILE also select the address\n", used, name)
	}
}
