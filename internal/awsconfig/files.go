package awsconfig

import (
	"cmp"
	"context"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"
)

// Files returns the paths of AWS's config file and credentials file.
func Files() (configFile, credentialsFile string) {
	return cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())
}

// LoadProfile reads one profile from AWS's files.
func LoadProfile(ctx context.Context, name string) (config.SharedConfig, error) {
	configFile, credentialsFile := Files()
	return config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = []string{configFile}, []string{credentialsFile}
	})
}
