package deliveryroles

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/lazy"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// sources are the streams that a role may mirror (M9).
type sources struct {
	server  *source.Server
	place   string   // the endpoints and the region, for the log
	streams []string // patterns of names
}

// Source returns a stream that a role may mirror, by its name or ARN. It makes no call. The error is one line without secrets.
func (s *Set) Source(role, stream string) (*source.Stream, error) {
	r := s.roles[role]
	switch {
	case r == nil:
		return nil, fmt.Errorf("%w %s: add it to the file of --delivery-roles", ErrRole, role)
	case r.sources.server == nil:
		return nil, errors.New("the role has no sources: give it the field kinesis in the file of --delivery-roles")
	}
	opened, err := r.sources.server.Open(stream)
	if err == nil && !covers(r.sources.streams, opened.Name) {
		return nil, fmt.Errorf("the role may not mirror the stream %s: add it to the role's streams in the file of --delivery-roles", opened.Name)
	}
	return opened, err
}

// sourcesEntry is a role's member kinesis.
type sourcesEntry struct {
	Endpoint       string    `yaml:"endpoint"`
	Streams        yaml.Node `yaml:"streams"`
	LeasesEndpoint string    `yaml:"leases-endpoint"` // default: Endpoint
	CAFile         string    `yaml:"ca-file"`
}

func (k sourcesEntry) isSet() bool {
	return k.Endpoint+k.LeasesEndpoint+k.CAFile != "" || !k.Streams.IsZero()
}

var streamPattern = lazy.Regexp(`^[a-zA-Z0-9_.*-]{1,128}$`)

// addSources checks the member kinesis, and gives its sources to the role.
func (e entry) addSources(ctx context.Context, r *Role) error {
	const wantEndpoint = "kinesis: an endpoint must be aws, http://HOST:PORT or https://HOST:PORT"
	k := e.Kinesis
	c := source.Config{URL: plainURL(k.Endpoint), LeasesURL: plainURL(cmp.Or(k.LeasesEndpoint, k.Endpoint))}
	isEndpoint := func(url string) bool { return url == "aws" || isServer(url) }
	switch err := yamlfile.List("streams", k.Streams, &r.sources.streams); {
	case err != nil || !k.isSet():
		return err
	case c.URL == "":
		return missingValue(wantEndpoint)
	case !isEndpoint(c.URL) || !isEndpoint(c.LeasesURL):
		return errors.New(wantEndpoint)
	case r.sources.streams == nil:
		return missingValue(`kinesis: list the streams that the role may mirror, or give streams: ["*"]`)
	case e.AccessKey == "" && !e.AWSCredentials:
		return missingValue(wantKeys)
	case e.AccessKey != "" && e.AWSCredentials:
		return errors.New(wantKeys)
	}
	for _, pattern := range r.sources.streams {
		if !streamPattern().MatchString(pattern) {
			return fmt.Errorf("kinesis: %q is not a stream's name, with * for any text", pattern)
		}
	}
	if k.CAFile != "" {
		text, err := os.ReadFile(k.CAFile)
		c.Authorities = x509.NewCertPool()
		if err != nil || !c.Authorities.AppendCertsFromPEM(values.TextOf(text)) {
			// Any other kind of error would make a running gateway refuse the whole file (see Set.Next).
			return missingValue(fmt.Sprintf("kinesis: ca-file: %v", cmp.Or(err, fmt.Errorf("%s has no certificate in PEM", k.CAFile))))
		}
	}
	signing, err := e.store().AWS(ctx)
	if err != nil {
		return err
	}
	c.Region, c.Keys = signing.Region, signing.Credentials
	r.sources.server, r.sources.place = source.NewServer(c), c.URL+" in "+c.Region
	if c.LeasesURL != c.URL {
		r.sources.place += ", with the tables of " + c.LeasesURL
	}
	return nil
}
