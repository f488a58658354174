package deliveryroles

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

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/bucket"
	"shardstream/internal/yamlfile"
)

// file is a roles file in YAML:
//
//	roles:
//	  - arn: arn:aws:iam::000000000000:role/lake
//	    endpoint: https://minio.example.org  # or aws, or file:///DIR
//	    region: eu-west-1                    # default: from AWS's variables, else us-east-1
//	    virtual-hosts: true                  # BUCKET.HOST/KEY; default: HOST/BUCKET/KEY
//	    access-key: AKIDLAKE                 # or aws-credentials: true, for AWS's usual chain
//	    secret-key: 3dUyGkq...
//	    buckets: [lake, team-a-*]            # also those that hold the files of tables
//	    check-owner: true                    # send ExpectedBucketOwner; default: only to aws
//	    catalog: {url: "https://catalog.example.org", token: ..., warehouse: lake}  # default: none
//	    functions: [{name: charge, url: "http://charge:9100"}]                      # default: none
//	    kinesis: {endpoint: aws, streams: [orders, team-a-*]}                       # sources of mirrors; default: none
//
// A role with functions or kinesis needs no endpoint or buckets, and functions need no keys.
// For OAuth2, a catalog has credential, and optionally token-url and scope, in place of token. For SigV4
// with the role's keys, it has sigv4, and optionally sigv4-region. default-warehouse: true replaces warehouse.
type file struct {
	Roles []entry `yaml:"roles"`
}

type entry struct {
	ARN            string          `yaml:"arn"`
	Endpoint       string          `yaml:"endpoint"`
	Region         string          `yaml:"region"`
	VirtualHosts   bool            `yaml:"virtual-hosts"`
	AccessKey      string          `yaml:"access-key"`
	SecretKey      string          `yaml:"secret-key"`
	AWSCredentials bool            `yaml:"aws-credentials"`
	Buckets        yaml.Node       `yaml:"buckets"`
	CheckOwner     yaml.Node       `yaml:"check-owner"`
	Catalog        catalogEntry    `yaml:"catalog"`
	Functions      []functionEntry `yaml:"functions"`
	Kinesis        sourcesEntry    `yaml:"kinesis"`
	Place          yamlfile.Position

	flags string // see bucket.S3Config.Flags
}

type catalogEntry struct {
	URL        string    `yaml:"url"`
	Token      string    `yaml:"token"`
	Warehouse  yaml.Node `yaml:"warehouse"` // without it, a channel chooses the warehouse
	Credential string    `yaml:"credential"`
	TokenURL   string    `yaml:"token-url"`
	Scope      string    `yaml:"scope"`

	DefaultWarehouse yaml.Node `yaml:"default-warehouse"`
	SigV4            string    `yaml:"sigv4"`
	SigV4Region      string    `yaml:"sigv4-region"`
}

// missingValue is a mistake that an operator can make by removing something from a valid file. Set.Next omits only the affected
// role or function, and accepts the rest of the file, so that a removal always takes effect.
type missingValue string

func (g missingValue) Error() string { return string(g) }

var roleARN = regexp.MustCompile(`^arn:aws[-a-z]*:iam::\d{12}:role/\S+$`)

// Parse parses the roles file with which a gateway starts. Unlike Set.Next, it refuses missing values. schemas is
// the directory of schemas, or empty. Errors have one line and contain no secrets.
func Parse(ctx context.Context, text []byte, schemas string) (*Set, error) {
	s, err := (&Set{schemas: schemas}).Next(ctx, text)
	if err == nil && len(s.Missing) > 0 {
		return nil, s.Missing[0]
	}
	return s, err
}

// FunctionRoles returns the ARNs of the roles in a roles file, by the names of their functions. Unlike Parse, it needs
// neither the credentials nor the directories of a gateway's machine.
func FunctionRoles(text []byte) (map[string]string, error) {
	var f file
	if err := yamlfile.Decode(text, "roles", &f); err != nil {
		return nil, err
	}
	roles := make(map[string]string)
	for _, e := range f.Roles {
		for _, item := range e.Functions {
			roles[item.Name] = e.ARN
		}
	}
	return roles, nil
}

// Next parses the file that replaces the file of s. If Next fails, a gateway uses the result of Revoke. Next never
// fails because something was removed. It omits the roles that lack a value, and lists them in Missing.
// A file with missing values gives no role a new right.
func (s *Set) Next(ctx context.Context, text []byte) (*Set, error) {
	var f file
	if err := yamlfile.Decode(text, "roles", &f); err != nil {
		return nil, err
	}
	next := &Set{roles: make(map[string]*Role), schemas: s.schemas, functions: make(map[string]*function.Function)}
	for name, f := range s.functions {
		if f.Role == "" {
			next.functions[name] = f
		}
	}
	for i, e := range f.Roles {
		title := fmt.Sprint("role ", i+1)
		r, err := next.parseRole(ctx, e)
		if err != nil {
			err = e.Place.Wrap(fmt.Errorf("%s: %w", title, err))
			if !errors.As(err, new(missingValue)) {
				return nil, err
			}
			next.Missing = append(next.Missing, err)
			continue
		}
		next.roles[e.ARN] = r
		if err := next.addFunctions(ctx, e, title); err != nil {
			return nil, err
		}
	}
	if s.roles != nil {
		next.follow(s)
	}
	return next, nil
}

// parseRole returns the role of an entry whose ARN is valid, and not yet in the set.
func (s *Set) parseRole(ctx context.Context, e entry) (*Role, error) {
	switch {
	case e.ARN == "":
		return nil, missingValue("arn is missing")
	case !roleARN.MatchString(e.ARN):
		return nil, errors.New("arn must look like arn:aws:iam::000000000000:role/NAME")
	case s.roles[e.ARN] != nil:
		return nil, fmt.Errorf("%s occurs twice", e.ARN)
	}
	return e.parse(ctx)
}

// parse returns the role that an entry describes, without its functions.
func (e entry) parse(ctx context.Context) (*Role, error) {
	for _, address := range []*string{&e.Endpoint, &e.Catalog.URL, &e.Catalog.TokenURL} {
		*address = plainURL(*address) // connect reports a wrong one
	}
	c := e.Catalog
	r := &Role{place: e.Place, checkOwner: e.Endpoint == "aws"}
	r.catalog = Catalog{
		URL: c.URL, Token: c.Token, Credential: c.Credential, TokenURL: c.TokenURL, Scope: c.Scope,
		SigningName: c.SigV4, SigningRegion: c.SigV4Region,
	}
	if err := e.decodeNodes(r); err != nil {
		return nil, err
	}
	if err := e.connect(ctx, r); err != nil {
		return nil, err
	}
	return r, e.addSources(ctx, r)
}

// decodeNodes sets the fields of a role for which an absent field and a blank one differ. An absent field keeps its default. A blank
// field is an error, because its default could allow more than the value that was removed.
func (e entry) decodeNodes(r *Role) error {
	c := e.Catalog
	err := cmp.Or(
		yamlfile.List("buckets", e.Buckets, &r.buckets),
		yamlfile.Value("check-owner", e.CheckOwner, &r.checkOwner),
		yamlfile.Value("warehouse", c.Warehouse, &r.catalog.Warehouse),
		yamlfile.Value("default-warehouse", c.DefaultWarehouse, &r.catalog.DefaultWarehouse),
	)
	if err != nil {
		return err
	}
	switch {
	case yamlfile.IsBlank(e.CheckOwner):
		return missingValue("check-owner has no value: give true or false, or remove the field")
	case yamlfile.IsBlank(c.Warehouse) && c.URL != "":
		return missingValue("warehouse has no value: give it one, or remove the field to let channels choose, or give default-warehouse: true")
	case yamlfile.IsBlank(c.DefaultWarehouse):
		return missingValue("default-warehouse has no value: give true or false, or remove the field")
	}
	return nil
}

// ForAllRoles returns a set in which every role may use every bucket at an endpoint, with the usual
// AWS credentials.
func ForAllRoles(ctx context.Context, endpoint string, virtualHosts bool, c Catalog, schemas string) (*Set, error) {
	r := &Role{buckets: []string{"*"}, catalog: c, checkOwner: endpoint == "aws"}
	e := entry{Endpoint: endpoint, VirtualHosts: virtualHosts, AWSCredentials: true, flags: "--delivery-"}
	return &Set{anyRole: r, schemas: schemas}, e.connect(ctx, r)
}

const wantKeys = "give either access-key and secret-key, or aws-credentials: true"

// directoryPrefix starts an endpoint that is a local directory.
const directoryPrefix = "file:///"

// connect checks a role, and gives it the entry's server.
func (e entry) connect(ctx context.Context, r *Role) error {
	if e.onlyCalls(r) {
		return e.checkKeys(false)
	}
	if err := e.checkEndpoint(); err != nil {
		return err
	}
	isDirectory := strings.HasPrefix(e.Endpoint, directoryPrefix)
	if err := e.checkKeys(!isDirectory || r.catalog.SigningName != ""); err != nil {
		return err
	}
	if r.buckets == nil {
		return missingValue(`list the allowed buckets, or give buckets: ["*"]`)
	}
	if err := checkCatalog(r.catalog); err != nil {
		return err
	}
	if err := checkBucketPatterns(r.buckets); err != nil {
		return err
	}
	if err := e.setCatalogKeys(ctx, &r.catalog); err != nil {
		return err
	}
	return e.setServer(ctx, r)
}

// onlyCalls reports whether a role has functions or sources of mirrors, and uses no object store.
func (e entry) onlyCalls(r *Role) bool {
	return (e.Functions != nil || e.Kinesis.isSet()) && e.Endpoint == "" && r.buckets == nil && r.catalog == Catalog{}
}

func (e entry) checkEndpoint() error {
	const wantEndpoint = "the endpoint must be aws, http://HOST:PORT, https://HOST:PORT or file:///DIR"
	switch {
	case e.Endpoint == "":
		return missingValue(wantEndpoint)
	case !strings.HasPrefix(e.Endpoint, directoryPrefix) && e.Endpoint != "aws" && !isServer(e.Endpoint):
		return errors.New(wantEndpoint)
	}
	return nil
}

// checkKeys checks the credentials of a role. Functions and a directory need none.
func (e entry) checkKeys(needed bool) error {
	hasKeys := e.AccessKey != ""
	switch {
	case hasKeys != (e.SecretKey != ""), needed && !hasKeys && !e.AWSCredentials:
		return missingValue(wantKeys)
	case hasKeys && e.AWSCredentials && (needed || e.Endpoint == ""):
		return errors.New(wantKeys)
	}
	return nil
}

func checkBucketPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if !plainName().MatchString(strings.ReplaceAll(pattern, "*", "x")) {
			return fmt.Errorf("buckets: %q is not a bucket's name, with * for any text", pattern)
		}
	}
	return nil
}

// setCatalogKeys gives a catalog with SigV4 the entry's credentials, and by default its region.
func (e entry) setCatalogKeys(ctx context.Context, c *Catalog) error {
	if c.SigningName == "" {
		return nil
	}
	cfg, err := e.store().AWS(ctx)
	if err != nil {
		return err
	}
	c.SigningRegion = cmp.Or(c.SigningRegion, cfg.Region)
	c.Keys = cfg.Credentials
	return nil
}

// setServer gives a role the directory or the S3 client for the entry's endpoint.
func (e entry) setServer(ctx context.Context, r *Role) (err error) {
	if dir, isDir := strings.CutPrefix(e.Endpoint, directoryPrefix); isDir {
		r.server = bucket.Directory(path.Join("/", dir))
		return nil
	}
	store := e.store()
	if e.Endpoint != "aws" {
		store.Endpoint = e.Endpoint
	}
	r.server, err = bucket.NewS3(ctx, store)
	return err
}

func (e entry) store() bucket.S3Config {
	return bucket.S3Config{Region: e.Region, AccessKey: e.AccessKey, SecretKey: e.SecretKey, VirtualHosts: e.VirtualHosts, Flags: e.flags}
}

// scopePart matches a service or a region in the scope of a signature.
var scopePart = regexp.MustCompile(`^[a-z0-9-]*$`)

func checkCatalog(c Catalog) error {
	const wantURLs = "the catalog's URLs must be http://HOST:PORT[/PATH] or https://HOST:PORT[/PATH]"
	switch {
	case c == Catalog{}:
	case c.URL == "":
		return missingValue(wantURLs)
	case !isServer(c.URL) || (c.TokenURL != "" && !isServer(c.TokenURL)):
		return errors.New(wantURLs)
	case c.DefaultWarehouse && c.Warehouse != "":
		return errors.New("give either warehouse or default-warehouse")
	case c.SigningName == "" && c.SigningRegion != "":
		return missingValue("sigv4-region needs sigv4, such as s3tables or glue")
	case c.SigningName != "" && c.Token+c.Credential != "":
		return errors.New("give either sigv4, or a token or credential")
	case c.SigningName == "true" || c.SigningName == "false" || !scopePart.MatchString(c.SigningName+c.SigningRegion):
		return errors.New("sigv4 must be the name of a service, such as s3tables or glue, and sigv4-region that of a region")
	}
	return nil
}

// isServer refuses user information and queries, because they may hold secrets, and errors show URLs.
func isServer(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && u.RawQuery == ""
}
