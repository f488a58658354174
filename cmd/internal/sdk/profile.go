package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"
)

// Profile has the addresses of a profile in AWS's config file. Any of them can be empty.
type Profile struct {
	Endpoint, Region string
	// Broker and Certs are in the block "shardstream" of the profile's services section, which AWS's tools ignore.
	Broker, Certs string
}

// LoadProfile reads a profile from AWS's files. It makes no calls.
func LoadProfile(name string) (Profile, error) {
	file := cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename())
	shared, err := config.LoadSharedConfigProfile(context.Background(), name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{file}
		o.CredentialsFiles = []string{cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())}
	})
	if _, missing := errors.AsType[config.SharedConfigProfileNotExistError](err); missing {
		return Profile{}, fmt.Errorf("%s has no section [profile %s]", file, name)
	} else if err != nil {
		return Profile{}, err
	}
	services := shared.Services.ServiceValues
	return Profile{
		Endpoint: cmp.Or(services["kinesis"]["endpoint_url"], shared.BaseEndpoint), Region: shared.Region,
		Broker: services["shardstream"]["broker"], Certs: services["shardstream"]["certs"],
	}, nil
}
