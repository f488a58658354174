package sdk

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"

	"shardstream/internal/awsconfig"
	"shardstream/internal/typo"
	"shardstream/internal/values"
)

// Profile has the settings of a profile in AWS's config file. Any of them can be empty.
type Profile struct {
	Endpoint, Region, CABundle string
	// Broker and Certs are in the block "shardstream" of the profile's services section, which AWS's tools ignore.
	Broker, Certs string
	// ExpectsAddresses means that the profile seems meant to name an endpoint or brokers, even if the fields above are empty, as
	// after a typo.
	ExpectsAddresses bool
	// Flaw is why the addresses and the region may differ from those that the user has written, or nil.
	Flaw error
}

// LoadProfile reads a profile from AWS's files. It makes no calls.
func LoadProfile(name string) (Profile, error) {
	file, _ := awsconfig.Files()
	shared, err := awsconfig.LoadProfile(context.Background(), name)
	if _, missing := errors.AsType[config.SharedConfigProfileNotExistError](err); missing {
		return Profile{}, fmt.Errorf("%s has no section [profile %s], or is not UTF-8 without a byte order mark", file, name)
	} else if err != nil {
		return Profile{}, err
	}
	services := shared.Services.ServiceValues
	p := Profile{
		Endpoint: cmp.Or(services["kinesis"]["endpoint_url"], shared.BaseEndpoint), Region: shared.Region, CABundle: shared.CustomCABundle,
		Broker: services["shardstream"]["broker"], Certs: services["shardstream"]["certs"],
		ExpectsAddresses: shared.ServicesSectionName != "",
	}
	settings, flaw := awsconfig.SettingNames("profile " + name)
	_, servicesFlaw := awsconfig.SettingNames("services " + cmp.Or(shared.ServicesSectionName, name))
	// The SDK silently ignores what it does not understand, so look at the file's text for signs of a mistake. If the profile
	// names an existing services section, the flaws of that section count too. A profile without an endpoint was probably meant
	// to have one if the file has a services section for it, or if one of its settings resembles an address.
	switch {
	case p.ExpectsAddresses && !errors.Is(servicesFlaw, awsconfig.ErrNoSection):
		flaw = cmp.Or(flaw, servicesFlaw)
	case p.Endpoint == "" && (servicesFlaw == nil || slices.ContainsFunc(settings, resemblesAddress)):
		p.ExpectsAddresses = true
	}
	p.Flaw = flaw
	return p, nil
}

// resemblesAddress reports whether the name of a setting is that of an address, although it may be misspelt or misplaced.
func resemblesAddress(setting string) bool {
	names := []string{"endpoint_url", "endpoint", "services", "kinesis", "shardstream", "broker"}
	return slices.ContainsFunc(names, func(name string) bool { return typo.Between(setting, name) })
}

// Authorities returns the certificates of the profile's ca_bundle or of AWS_CA_BUNDLE, or nil if neither is set.
func Authorities(ctx context.Context, profile string) (*x509.CertPool, error) {
	options, err := profileOptions(profile)
	if err != nil {
		return nil, err
	}
	cfg, err := LoadConfig(ctx, options...)
	if client, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok {
		return client.GetTransport().TLSClientConfig.RootCAs, err
	}
	return nil, err
}

// profileOptions returns the options with which a profile's key and certificates override those of the
// environment. It returns none if name is "".
func profileOptions(name string) ([]func(*config.LoadOptions) error, error) {
	if name == "" {
		return nil, nil
	}
	options := []func(*config.LoadOptions) error{config.WithSharedConfigProfile(name)}
	p, err := LoadProfile(name)
	if err != nil || p.CABundle == "" {
		return options, err
	}
	path, err := values.Path(p.CABundle)
	if err != nil {
		return nil, err
	}
	bundle, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("ca_bundle of profile %s: %w", name, err)
	}
	return append(options, func(o *config.LoadOptions) error {
		o.CustomCABundle = bytes.NewReader(values.TextOf(bundle)) // each reload needs a new reader
		return nil
	}), nil
}
