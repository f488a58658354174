package connect

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/mtls/authority"
)

// Command is a command that calls a cluster. It gets these methods by embedding one of this package's structs of flags.
type Command interface {
	// CheckProfile returns an error if the selected profile lacks the address that the command needs.
	CheckProfile() error
	// AdviceTarget returns the flags with which other commands reach the same cluster. They include values from the
	// environment and the config file, which may have been set for this command only.
	AdviceTarget() advice.Target
}

// Run runs the selected command. If that calls a cluster, Run first checks its profile, and directs its advice to that cluster.
func Run(command *kong.Context, e *cli.Env) error {
	if c, ok := command.Selected().Target.Addr().Interface().(Command); ok {
		if err := c.CheckProfile(); err != nil {
			return err
		}
		e.SetTarget(c.AdviceTarget)
	}
	return command.Run(e)
}

// The default addresses are assumed to belong to one cluster, as are the addresses of one profile.
const (
	defaultEndpoint = "http://127.0.0.1:4567"
	defaultBroker   = "127.0.0.1:7070"
)

// AdviceTarget implements Command.
// It omits an address that --profile already gives. The brokers get a placeholder, unless the profile names them too, or the
// endpoint is the default.
func (f *EndpointFlags) AdviceTarget() advice.Target {
	t := advice.Target{Profile: f.Profile, Endpoint: f.Endpoint, Broker: advice.UnknownBroker}
	if f.Endpoint == "aws" || f.regionFrom.Rank == cli.ByFlag || f.regionFrom.Rank == cli.ByFile {
		t.Region = f.Region
	}
	switch {
	case f.invalid != nil:
		t.Endpoint = advice.UnknownEndpoint
	case f.profile.isOrigin(f.from):
		t.Endpoint = ""
		if f.profile.Broker != "" {
			t.Broker = ""
		}
	case f.from.Rank == cli.ByDefault:
		t.Endpoint, t.Broker = f.profile.defaultAddresses()
	}
	return t
}

// AdviceTarget implements Command.
// It omits a value that --profile already gives. The endpoint gets a placeholder, unless the profile names it too, or the
// brokers are the default and need no certificate.
func (f *BrokerFlags) AdviceTarget() advice.Target {
	t := advice.Target{Profile: f.Profile, Endpoint: advice.UnknownEndpoint, Broker: strings.Join(f.Broker, ","), PrefersBrokers: true}
	if !f.profile.isOrigin(f.certsFrom) {
		t.Certs = f.Certs
	}
	if parent := filepath.Join(f.Certs, ".."); f.Certs != "" && authority.Exists(parent) {
		t.CADir = parent
	}
	switch {
	case f.profile.isOrigin(f.from):
		t.Broker = ""
		if f.profile.Endpoint != "" {
			t.Endpoint = ""
		}
	case f.from.Rank == cli.ByDefault && f.Certs == "":
		t.Endpoint, t.Broker = f.profile.defaultAddresses()
	}
	return t
}

// AdviceTarget implements Command. It names both addresses only if they are known to belong to one cluster, or if the
// user has named them together.
func (f *ClusterFlags) AdviceTarget() advice.Target {
	t, viaBrokers := f.EndpointFlags.AdviceTarget(), f.brokers.AdviceTarget()
	viaBrokers.Profile = f.Profile
	endpoint, brokers := f.strengths()
	switch {
	case f.isSameCluster, endpoint == brokers && (endpoint >= cli.ByProfile || f.isOneProfile()):
		t.Broker, t.Certs, t.PrefersBrokers = viaBrokers.Broker, viaBrokers.Certs, f.UsesBrokers()
		t.CADir = viaBrokers.CADir
	case brokers > endpoint, f.hasUsedBrokers:
		return viaBrokers
	}
	return t
}

// defaultAddresses returns the values that lead another command to the default addresses. They are empty if no setting
// could lead it elsewhere.
func (p profile) defaultAddresses() (endpoint, broker string) {
	variables := []string{"SHARDSTREAM_ENDPOINT", "AWS_ENDPOINT_URL_KINESIS", "AWS_ENDPOINT_URL", "SHARDSTREAM_BROKER", "SHARDSTREAM_CONFIG"}
	if p.name != "" || slices.ContainsFunc(variables, func(name string) bool { return os.Getenv(name) != "" }) {
		return defaultEndpoint, defaultBroker
	}
	return "", ""
}
