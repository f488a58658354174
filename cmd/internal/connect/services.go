package connect

import (
	"context"
	"log/slog"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/kms"
	"shardstream/internal/bucket"
)

// ArchiveFlags name the server of --archive.
type ArchiveFlags struct {
	ArchiveEndpoint     string `placeholder:"URL" help:"Address of an S3-compatible server for --archive (default: AWS)."`
	ArchiveVirtualHosts bool   `help:"Use virtual-hosted-style bucket addresses at --archive-endpoint, as Alibaba OSS and Tencent COS require."`
}

func (f ArchiveFlags) OpenArchive(ctx context.Context, location string) (bucket.Bucket, error) {
	return bucket.S3Config{Endpoint: f.ArchiveEndpoint, VirtualHosts: f.ArchiveVirtualHosts, Flags: "--archive-"}.Open(ctx, location)
}

// KeyService has the values of the flags that start with --kms.
type KeyService struct{ Keyring, Endpoint, Region, DefaultKey string }

// Open returns the provider of the keys that wrap data keys. The default is the keyring file
// ownKeyring, which is created on first use. If --kms-keyring, --kms-endpoint and ownKeyring are
// all empty, the gateway can't encrypt streams.
func (f KeyService) Open(ctx context.Context, ownKeyring string, logger *slog.Logger) (kms.Provider, error) {
	switch {
	case f.Keyring != "" && f.Endpoint != "":
		return nil, cli.Usagef("--kms-keyring and --kms-endpoint can't be used together")
	case f.Region != "" && f.Endpoint == "":
		return nil, cli.Usagef("--kms-region goes with --kms-endpoint")
	case f.DefaultKey != "" && f.Endpoint == "":
		return nil, cli.Usagef("--kms-default-key goes with --kms-endpoint; for a keyring, run 'shardstream keyring default'")
	case f.Keyring != "":
		k, err := kms.OpenKeyring(f.Keyring, false, logger)
		if err != nil {
			return nil, cli.Usagef("--kms-keyring: %w", err)
		}
		return k, nil
	case f.Endpoint != "":
		a, err := kms.OpenAWS(ctx, f.Endpoint, f.Region)
		if err != nil {
			return nil, cli.Usagef("--kms-endpoint %s: %w", f.Endpoint, err)
		}
		a.DefaultKey = f.DefaultKey
		return a, nil
	case ownKeyring != "":
		return kms.OpenKeyring(ownKeyring, true, logger)
	}
	return kms.None{}, nil
}
