package awsconfig

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"shardstream/internal/values"
)

// Files returns the paths of AWS's config file and credentials file.
func Files() (configFile, credentialsFile string) {
	return cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())
}

// LoadProfile reads one profile from AWS's files.
func LoadProfile(ctx context.Context, name string) (config.SharedConfig, error) {
	return withFiles(func(configFiles, credentialsFiles []string) (config.SharedConfig, error) {
		return config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
			o.ConfigFiles, o.CredentialsFiles = configFiles, credentialsFiles
		})
	})
}

func (c *Credentials) load(ctx context.Context) (aws.Config, error) {
	return withFiles(func(configFiles, credentialsFiles []string) (aws.Config, error) {
		files := []func(*config.LoadOptions) error{config.WithSharedConfigFiles(configFiles), config.WithSharedCredentialsFiles(credentialsFiles)}
		return config.LoadDefaultConfig(ctx, slices.Concat(files, c.options)...)
	})
}

// withFiles calls load with paths at which the SDK can read each of AWS's files once, as plain UTF-8.
func withFiles[T any](load func(configFiles, credentialsFiles []string) (T, error)) (none T, _ error) {
	configFile, credentialsFile := Files()
	configFile, closeConfig, err := openAsUTF8(configFile)
	if err != nil {
		return none, err
	}
	defer closeConfig()
	credentialsFile, closeCredentials, err := openAsUTF8(credentialsFile)
	if err != nil {
		return none, err
	}
	defer closeCredentials()
	return load([]string{configFile}, []string{credentialsFile})
}

// openAsUTF8 returns path, unless the file has a byte order mark or is UTF-16. It then returns the path of a pipe with
// the converted text, because the SDK takes only paths, and a temporary file could leave secrets on disk.
func openAsUTF8(path string) (_ string, release func(), _ error) {
	var content []byte
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // a read would drain a user's pipe
		content, _ = os.ReadFile(path) // the SDK takes an unreadable file for an empty one
	}
	text := values.TextOf(content)
	if bytes.Equal(text, content) {
		return path, func() {}, nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return "", nil, fmt.Errorf("convert %s to UTF-8: %w", path, err)
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		_, _ = w.Write(text) // fails only after release
		w.Close()
	})
	return fmt.Sprintf("/dev/fd/%d", r.Fd()), func() {
		r.Close()
		writer.Wait()
	}, nil
}
