package sdk

import (
	"cmp"
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	endpoints "github.com/aws/smithy-go/endpoints"

	"shardstream/internal/awsconfig"
)

// LoadConfig is like awsconfig.Load, but roles are assumed at AWS_ENDPOINT_URL or the profile's
// endpoint_url, as in the AWS CLI. The SDK reads these only after it has made its client of STS, and
// would send a web identity's token to AWS.
func LoadConfig(ctx context.Context, options ...func(*config.LoadOptions) error) (aws.Config, error) {
	late := new(lateEndpoint)
	resolveLate := func(o *sts.Options) { o.EndpointResolverV2 = late }
	cfg, err := awsconfig.Load(ctx, append(options,
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), resolveLate)
			}
		}),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), resolveLate)
			}
		}),
	)...)
	if err != nil {
		return cfg, withAdvice(err, "check AWS's config files, and that AWS_CA_BUNDLE or the profile's ca_bundle names a file in PEM format")
	}
	late.url = cfg.BaseEndpoint
	return cfg, nil
}

// lateEndpoint is the endpoint of a client of STS that has none of its own.
type lateEndpoint struct{ url *string }

func (l *lateEndpoint) ResolveEndpoint(ctx context.Context, p sts.EndpointParameters) (endpoints.Endpoint, error) {
	p.Endpoint = cmp.Or(p.Endpoint, l.url)
	return sts.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, p)
}
