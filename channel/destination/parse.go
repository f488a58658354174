package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/bucket"
	"shardstream/internal/yamlfile"
)

// file is a roles file in YAML:
//
//	roles:
//	  - arn: arn:aws:iam::000000000000:role/lake
//	    endpoint: https://minio.example.org  # or aws, or file:///DIR
//	    region: eu-west-1                    # default: from AWS's variables, else us-east-1
//	    access-key: AKIDLAKE                 # or aws-credentials: true, for AWS's usual chain
//	    secret-key: 3dUyGkq...
//	    buckets: [lake, team-a-*]            # also those that hold the files of tables
//	    check-owner: true                    # send ExpectedBucketOwner; default: only to aws
//	    catalog: {url: "https://catalog.example.org", token: ..., warehouse: lake}  # default: none
//
// For OAuth2, a catalog has credential, and optionally token-url and scope, in place of token.
type file struct {
	Roles []entry `yaml:"roles"`
}

type entry struct {
	ARN            string       `yaml:"arn"`
	Endpoint       string       `yaml:"endpoint"`
	Region         string       `yaml:"region"`
	AccessKey      string       `yaml:"access-key"`
	SecretKey      string       `yaml:"secret-key"`
	AWSCredentials bool         `yaml:"aws-credentials"`
	Buckets        yaml.Node    `yaml:"buckets"`
	CheckOwner     yaml.Node    `yaml:"check-owner"`
	Catalog        catalogEntry `yaml:"catalog"`
}

type catalogEntry struct {
	URL        string    `yaml:"url"`
	Token      string    `yaml:"token"`
	Warehouse  yaml.Node `yaml:"warehouse"` // without it, a channel chooses the warehouse
	Credential string    `yaml:"credential"`
	TokenURL   string    `yaml:"token-url"`
	Scope      string    `yaml:"scope"`
}

// gap is a mistake that an operator can make by removing something from a valid file.
type gap string

func (g gap) Error() string { return string(g) }

var roleARN = regexp.MustCompile(`^arn:aws[-a-z]*:iam::\d{12}:role/\S+$`)

// Parse parses the roles file with which a gateway starts. Unlike Set.Next, it refuses gaps. schemas is
// the directory of schemas, or empty. Errors have one line and contain no secrets.
func Parse(ctx context.Context, text []byte, schemas string) (*Set, error) {
	s, err := (&Set{schemas: schemas}).Next(ctx, text)
	if err == nil && len(s.Gaps) > 0 {
		return nil, s.Gaps[0]
	}
	return s, err
}

// Next parses the file that replaces the file of s. A gateway keeps s if Next fails, so Next never
// fails because something was removed. It omits the roles that lack a value, and lists them in Gaps.
func (s *Set) Next(ctx context.Context, text []byte) (*Set, error) {
	var f file
	if err := yamlfile.Decode(text, "roles", &f); err != nil {
		return nil, err
	}
	next := &Set{roles: make(map[string]*Role), schemas: s.schemas}
	for i, e := range f.Roles {
		r, err := e.parse(ctx)
		switch {
		case e.ARN == "":
			err = gap("arn is missing")
		case !roleARN.MatchString(e.ARN):
			err = errors.New("arn must look like arn:aws:iam::000000000000:role/NAME")
		case next.roles[e.ARN] != nil:
			err = fmt.Errorf("%s occurs twice", e.ARN)
		}
		if err == nil {
			next.roles[e.ARN] = r
			continue
		}
		if err = fmt.Errorf("role %d: %w", i+1, err); !errors.As(err, new(gap)) {
			return nil, err
		}
		next.Gaps = append(next.Gaps, err)
	}
	return next, nil
}

func (e entry) parse(ctx context.Context) (*Role, error) {
	c := e.Catalog
	r := &Role{checkOwner: e.Endpoint == "aws", catalog: Catalog{URL: c.URL, Token: c.Token, Credential: c.Credential, TokenURL: c.TokenURL, Scope: c.Scope}}
	switch err := cmp.Or(yamlfile.List(e.Buckets, &r.buckets), yamlfile.Value(e.CheckOwner, &r.checkOwner), yamlfile.Value(c.Warehouse, &r.catalog.Warehouse)); {
	case err != nil:
		return nil, err
	case yamlfile.IsBlank(e.CheckOwner):
		return nil, gap("check-owner has no value: give true or false, or remove the member")
	case yamlfile.IsBlank(c.Warehouse) && c.URL != "":
		return nil, gap("warehouse has no value: give it one, or remove the member to let channels choose")
	}
	return r, e.connect(ctx, r)
}

// ForAllRoles returns a set in which every role may use every bucket at an endpoint, with the usual
// AWS credentials.
func ForAllRoles(ctx context.Context, endpoint string, catalog Catalog, schemas string) (*Set, error) {
	r := &Role{buckets: []string{"*"}, catalog: catalog, checkOwner: endpoint == "aws"}
	return &Set{anyRole: r, schemas: schemas}, entry{Endpoint: endpoint, AWSCredentials: true}.connect(ctx, r)
}

// connect checks a role, and gives it the entry's server.
func (e entry) connect(ctx context.Context, r *Role) (err error) {
	const (
		wantEndpoint = "the endpoint must be aws, http://HOST:PORT, https://HOST:PORT or file:///DIR"
		wantKeys     = "give either access-key and secret-key, or aws-credentials: true"
		wantCatalog  = "the catalog's URLs must be http://HOST:PORT[/PATH] or https://HOST:PORT[/PATH]"
	)
	dir, isDir := strings.CutPrefix(e.Endpoint, "file:///")
	switch hasKeys, c := e.AccessKey != "", r.catalog; {
	case e.Endpoint == "":
		return gap(wantEndpoint)
	case !isDir && e.Endpoint != "aws" && !isServer(e.Endpoint):
		return errors.New(wantEndpoint)
	case hasKeys != (e.SecretKey != "") || !isDir && !hasKeys && !e.AWSCredentials:
		return gap(wantKeys)
	case !isDir && hasKeys && e.AWSCredentials:
		return errors.New(wantKeys)
	case r.buckets == nil:
		return gap(`list the allowed buckets, or give buckets: ["*"]`)
	case c != Catalog{} && c.URL == "":
		return gap(wantCatalog)
	case c != Catalog{} && !isServer(c.URL) || c.TokenURL != "" && !isServer(c.TokenURL):
		return errors.New(wantCatalog)
	}
	for _, pattern := range r.buckets {
		if !plainName.MatchString(strings.ReplaceAll(pattern, "*", "x")) {
			return fmt.Errorf("buckets: %q is not a bucket's name, with * for any text", pattern)
		}
	}
	if isDir {
		r.server = bucket.Directory(path.Join("/", dir))
		return nil
	}
	if e.Endpoint == "aws" {
		e.Endpoint = ""
	}
	r.server, err = bucket.NewS3(ctx, bucket.S3Config{Endpoint: e.Endpoint, Region: e.Region, AccessKey: e.AccessKey, SecretKey: e.SecretKey})
	return err
}

// isServer refuses user information and queries, because they may hold secrets, and errors show URLs.
func isServer(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && u.RawQuery == ""
}
