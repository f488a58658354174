package destination

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/bucket"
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
	Roles *[]entry `yaml:"roles"`
}

type entry struct {
	ARN            string   `yaml:"arn"`
	Endpoint       string   `yaml:"endpoint"`
	Region         string   `yaml:"region"`
	AccessKey      string   `yaml:"access-key"`
	SecretKey      string   `yaml:"secret-key"`
	AWSCredentials bool     `yaml:"aws-credentials"`
	Buckets        []string `yaml:"buckets"`
	CheckOwner     *bool    `yaml:"check-owner"`
	Catalog        Catalog  `yaml:"catalog"`
}

var (
	roleARN = regexp.MustCompile(`^arn:aws[-a-z]*:iam::\d{12}:role/\S+$`)
	// yamlNoise matches the values, which may be secrets, and the Go types in YAML's errors.
	yamlNoise = regexp.MustCompile("^yaml: (unmarshal errors: )?| `.*`| (in type|into) \\S+")
)

// Parse parses a roles file. schemas is the directory of schemas, or empty. Errors have one line and
// contain no secrets.
func Parse(ctx context.Context, text []byte, schemas string) (*Set, error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	var f file
	if err := d.Decode(&f); err != nil && err != io.EOF {
		return nil, errors.New(yamlNoise.ReplaceAllString(strings.Join(strings.Fields(err.Error()), " "), ""))
	}
	if f.Roles == nil {
		return nil, errors.New(`there is no list "roles" in the file`)
	}
	if err := d.Decode(new(any)); err != io.EOF {
		return nil, errors.New("the file has more than one document")
	}
	s := &Set{roles: make(map[string]*Role), schemas: schemas}
	for i, e := range *f.Roles {
		r, err := e.role(ctx)
		switch {
		case !roleARN.MatchString(e.ARN):
			err = errors.New("arn must look like arn:aws:iam::000000000000:role/NAME")
		case s.roles[e.ARN] != nil:
			err = fmt.Errorf("%s occurs twice", e.ARN)
		}
		if err != nil {
			return nil, fmt.Errorf("role %d: %w", i+1, err)
		}
		s.roles[e.ARN] = r
	}
	return s, nil
}

// ForAllRoles returns a set in which every role may use every bucket at an endpoint, with the usual
// AWS credentials.
func ForAllRoles(ctx context.Context, endpoint string, catalog Catalog, schemas string) (*Set, error) {
	r, err := entry{Endpoint: endpoint, AWSCredentials: true, Buckets: []string{"*"}, Catalog: catalog}.role(ctx)
	return &Set{anyRole: r, schemas: schemas}, err
}

func (e entry) role(ctx context.Context) (_ *Role, err error) {
	dir, isDir := strings.CutPrefix(e.Endpoint, "file:///")
	switch hasKeys := e.AccessKey != ""; {
	case !isDir && e.Endpoint != "aws" && !isServer(e.Endpoint):
		return nil, errors.New("the endpoint must be aws, http://HOST:PORT, https://HOST:PORT or file:///DIR")
	case hasKeys != (e.SecretKey != "") || !isDir && hasKeys == e.AWSCredentials:
		return nil, errors.New("give either access-key and secret-key, or aws-credentials: true")
	case len(e.Buckets) == 0:
		return nil, errors.New(`list the allowed buckets, or give buckets: ["*"]`)
	case e.Catalog != Catalog{} && !isServer(e.Catalog.URL) || e.Catalog.TokenURL != "" && !isServer(e.Catalog.TokenURL):
		return nil, errors.New("the catalog's URLs must be http://HOST:PORT[/PATH] or https://HOST:PORT[/PATH]")
	}
	for _, pattern := range e.Buckets {
		if !plainName.MatchString(strings.ReplaceAll(pattern, "*", "x")) {
			return nil, fmt.Errorf("buckets: %q is not a bucket's name, with * for any text", pattern)
		}
	}
	r := &Role{buckets: e.Buckets, catalog: e.Catalog, checkOwner: e.Endpoint == "aws"}
	if e.CheckOwner != nil {
		r.checkOwner = *e.CheckOwner
	}
	if isDir {
		r.server = bucket.Directory(path.Join("/", dir))
		return r, nil
	}
	if e.Endpoint == "aws" {
		e.Endpoint = ""
	}
	r.server, err = bucket.NewS3(ctx, bucket.S3Config{Endpoint: e.Endpoint, Region: e.Region, AccessKey: e.AccessKey, SecretKey: e.SecretKey})
	return r, err
}

// isServer refuses user information and queries, because they may hold secrets, and errors show URLs.
func isServer(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && u.RawQuery == ""
}
