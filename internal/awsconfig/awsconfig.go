// Package awsconfig loads AWS's configuration for every feature that calls an AWS-compatible service. Its credentials
// follow changes of AWS's credentials and config files.
package awsconfig

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/smithy-go/logging"
)

// rotationWindow is how long after a rotation a request with the previous key can still be in flight.
const rotationWindow = time.Minute

// expiryMargin is how long temporary credentials must stay valid, so that a request that they sign arrives in time.
const expiryMargin = time.Minute

// Load is like config.LoadDefaultConfig, and the result's provider is a *Credentials. Each reload applies the options again.
func Load(ctx context.Context, options ...func(*config.LoadOptions) error) (aws.Config, error) {
	// The SDK's default logger writes to os.Stderr, which can block a server.
	defaults := []func(*config.LoadOptions) error{config.WithLogger(logging.NewStandardLogger(log.Writer())), config.WithHTTPClient(HTTPClient())}
	c := &Credentials{options: slices.Concat(defaults, options)}
	c.paths[0], c.paths[1] = Files()
	c.versions = c.stat()
	cfg, err := config.LoadDefaultConfig(ctx, c.options...)
	if err != nil {
		return cfg, err
	}
	c.current = cfg.Credentials
	cfg.Credentials = c
	return cfg, nil
}

// Credentials is a provider that loads the configuration again when one of AWS's files has changed.
type Credentials struct {
	options []func(*config.LoadOptions) error
	paths   [2]string

	mu        sync.Mutex     // guards the fields below
	versions  [2]os.FileInfo // nil for a missing file
	current   aws.CredentialsProvider
	loadedAt  time.Time
	rotatedAt time.Time
	problem   error
}

// Retrieve returns the credentials of the latest usable configuration.
func (c *Credentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	provider := c.refresh()
	keys, err := provider.Retrieve(ctx)
	// After a failed renewal, the SDK's cache hides the error and returns the old credentials for over a minute, even if
	// they have expired. That helps only an instance's role, which AWS honours while the metadata service is down.
	isExpiring := keys.CanExpire && time.Until(keys.Expires) < expiryMargin && keys.Source != ec2rolecreds.ProviderName
	if cache, isCached := provider.(*aws.CredentialsCache); isCached && isExpiring {
		cache.Invalidate()
		return cache.Retrieve(ctx)
	}
	return keys, err
}

// JustRotated reports whether a request that a server refuses now may have had the previous key.
func (c *Credentials) JustRotated() bool {
	c.refresh()
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.rotatedAt) < rotationWindow
}

// Problem returns why the latest change of the files is not in use, or nil.
func (c *Credentials) Problem() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.problem
}

// refresh returns the current provider. It first loads the configuration again if a file has changed.
func (c *Credentials) refresh() aws.CredentialsProvider {
	c.mu.Lock()
	defer c.mu.Unlock()
	versions := c.stat()
	// After a failure, try again once per second even if the files look unchanged. sameVersion does not notice a new owner, which
	// can make a file readable.
	mayHavePassed := c.problem != nil && time.Since(c.loadedAt) >= time.Second
	if !mayHavePassed && slices.EqualFunc(versions[:], c.versions[:], sameVersion) {
		return c.current
	}
	c.versions, c.loadedAt = versions, time.Now()
	cfg, err := config.LoadDefaultConfig(context.Background(), c.options...)
	// The SDK falls back to the machine's role if the files have no key. But a file that is half written or deleted must not give
	// the process another identity.
	if err == nil && isMachineRole(cfg.Credentials) && !isMachineRole(c.current) {
		err = errors.New("the profile has no key")
	}
	if err != nil {
		c.problem = fmt.Errorf("AWS's credentials or config file has changed, but the previous key stays in use: %w", err)
		return c.current
	}
	c.current = cfg.Credentials
	c.rotatedAt = time.Now()
	c.problem = nil
	return c.current
}

func (c *Credentials) stat() (versions [2]os.FileInfo) {
	for i, path := range c.paths {
		versions[i], _ = os.Stat(path) // the SDK takes an unreadable file for an empty one
	}
	return versions
}

func sameVersion(x, y os.FileInfo) bool {
	if x == nil || y == nil {
		return x == y
	}
	return os.SameFile(x, y) && x.Size() == y.Size() && x.Mode() == y.Mode() && x.ModTime().Equal(y.ModTime())
}

// isMachineRole reports whether a provider is the SDK's last resort: the role of an instance or a container.
func isMachineRole(provider aws.CredentialsProvider) bool {
	described, ok := provider.(aws.CredentialProviderSource)
	if !ok {
		return false
	}
	sources := described.ProviderSources()
	return len(sources) == 1 && (sources[0] == aws.CredentialSourceIMDS || sources[0] == aws.CredentialSourceHTTP)
}
