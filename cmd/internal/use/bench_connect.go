package use

import (
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
)

// open finds or creates the stream. Signing costs the load generator CPU time, so by default bench signs only after the
// endpoint has rejected its first request.
func (f *benchTarget) open(e *cli.Env) (*bench.Stream, error) {
	target, err := f.newTarget(e)
	if err != nil {
		return nil, err
	}
	cfg := bench.Config{
		Target: target, Endpoint: f.Endpoint, Name: f.StreamName, Shards: f.Shards, Auto: f.Auto, Keep: f.Keep, Progress: e.Progress(!f.JSON),
	}
	if f.Sign || f.Profile != "" {
		return f.openSigned(e, cfg)
	}
	s, err := bench.Open(e.Ctx, cfg)
	switch code := bench.ErrorCode(err); {
	case err == nil:
		return s, nil
	case code != "InvalidSignatureException" && code != "UnrecognizedClientException":
		return nil, sdk.ExplainConnection(err, target.URL())
	case f.signIsSet:
		return nil, fmt.Errorf("%s: the endpoint checks signatures, but signing is turned off: add --sign", code)
	}
	return f.openSigned(e, cfg)
}

func (f *benchTarget) openSigned(e *cli.Env, cfg bench.Config) (*bench.Stream, error) {
	provider, err := f.credentials(e)
	if err != nil {
		return nil, err
	}
	if _, err := provider.Retrieve(e.Ctx); err != nil {
		return nil, fmt.Errorf("--sign needs AWS credentials: %w; %s", err, sdk.SetCredentials)
	}
	cfg.Target.Sign(f.Region, provider)
	s, err := bench.Open(e.Ctx, cfg)
	if code := bench.ErrorCode(err); code != "" {
		return nil, sdk.ExplainCredentials(err, code)
	}
	if err != nil {
		return nil, sdk.ExplainConnection(err, cfg.Target.URL())
	}
	return s, nil
}

// credentials returns the provider that other commands use. With --sign and no profile, it also tries an EC2 instance's role.
func (f *benchTarget) credentials(e *cli.Env) (aws.CredentialsProvider, error) {
	if f.Sign && f.Profile == "" {
		cfg, err := sdk.LoadConfig(e.Ctx, config.WithRegion(f.Region))
		return cfg.Credentials, err
	}
	signer, err := f.Client(e.Ctx)
	if err != nil {
		return nil, err
	}
	return signer.Options().Credentials, nil
}

func (f *benchTarget) newTarget(e *cli.Env) (*client.Target, error) {
	target, err := client.NewTarget(f.Endpoint)
	if err != nil {
		return nil, cli.Usagef("--endpoint %s: %v", f.Endpoint, err)
	}
	if f.Insecure {
		target.SkipVerify()
	} else if strings.HasPrefix(f.Endpoint, "https:") {
		authorities, err := sdk.Authorities(e.Ctx, f.Profile)
		if err != nil {
			return nil, err
		}
		target.Trust(authorities)
	}
	return target, nil
}
