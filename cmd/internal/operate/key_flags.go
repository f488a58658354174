package operate

import (
	"context"
	"log/slog"
	"time"

	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/kms"
)

// keyFlags name the gateways' key service, for a command that decrypts records.
type keyFlags struct {
	KMSKeyring  string `name:"kms-keyring" placeholder:"FILE" help:"For encrypted streams: the gateways' keyring."`
	KMSEndpoint string `name:"kms-endpoint" placeholder:"URL" help:"For encrypted streams: the gateways' key service, or 'aws'."`
	KMSRegion   string `name:"kms-region" placeholder:"REGION" help:"Region of AWS KMS (default: from the environment or the AWS profile)."`
}

// openKeys returns keys that the caller must close.
func (f keyFlags) openKeys(ctx context.Context) (*kms.Keys, error) {
	service := connect.KeyService{Keyring: f.KMSKeyring, Endpoint: f.KMSEndpoint, Region: f.KMSRegion}
	provider, err := service.Open(ctx, "", slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return kms.NewKeys(provider, time.Now, func(_, _ string) {}), nil
}
