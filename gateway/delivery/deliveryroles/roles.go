// Package deliveryroles holds the servers and credentials that the operator allows channels, mappings and mirrors to use.
// A request only chooses among them, and never names an address (D9).
package deliveryroles

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"shardstream/gateway/delivery/channels/iceberg/catalog"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/bucket"
	"shardstream/internal/lazy"
	"shardstream/internal/yamlfile"
	pb "shardstream/proto/shardstream/v1"
)

// ErrRole matches the errors for a role that the operator has not named.
var ErrRole = errors.New("the gateway does not know the role")

// Set is an immutable set of roles. The zero value has none.
type Set struct {
	// Missing lists what the roles file lacks. A role or a function that lacks a value is not in the set.
	Missing []error
	// Gains lists what each role may do that it could not do with the previous file.
	Gains map[string][]string

	roles   map[string]*Role // by ARN
	anyRole *Role            // serves all ARNs; nil with a roles file
	schemas string           // a directory; empty: none

	functions map[string]*function.Function // by name
}

// Role is one server with its credentials, and optionally a catalog.
type Role struct {
	server     bucket.Server // nil if the role has no buckets
	buckets    []string      // patterns of the allowed names
	checkOwner bool
	catalog    Catalog
	sources    sources
	place      yamlfile.Position
}

// Catalog is an Iceberg REST catalog.
type Catalog = catalog.Config

// Directory returns a set in which each bucket of each role is a subdirectory of dir.
func Directory(dir string) *Set { return OfServer(bucket.Directory(dir)) }

// OfServer returns a set in which every role may use every bucket of a server.
func OfServer(s bucket.Server) *Set { return &Set{anyRole: &Role{server: s, buckets: []string{"*"}}} }

// Lists reports whether the roles file has exactly this ARN.
func (s *Set) Lists(arn string) bool { return s.roles[arn] != nil }

// Role returns the role of a channel, if that role may use the channel's destinations. It makes no
// call. The error is one line without secrets. It matches ErrRole if the role is unknown.
func (s *Set) Role(c *pb.ChannelSettings) (*Role, error) {
	r := cmp.Or(s.roles[c.RoleArn], s.anyRole)
	switch {
	case r == nil && s.roles == nil:
		return nil, fmt.Errorf("%w: start it with --delivery-endpoint or --delivery-roles", ErrRole)
	case r == nil:
		return nil, fmt.Errorf("%w: add it to the file of --delivery-roles", ErrRole)
	case c.GetTable() != nil && r.catalog.URL == "":
		return nil, errors.New("the role has no Iceberg catalog: start the gateway with --iceberg-catalog, or add a catalog to the role")
	}
	for _, b := range []*pb.ChannelBucket{c.GetObjects().GetBucket(), c.DeadLetters} {
		if b != nil {
			if err := r.allows(b.Name); err != nil {
				return nil, err
			}
		}
	}
	return r, nil
}

// plainName excludes paths, and the ARNs and host names from which the SDK would make addresses.
var plainName = lazy.Regexp(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,254}$`)

func (r *Role) allows(name string) error {
	if !plainName().MatchString(name) || !covers(r.buckets, name) {
		return fmt.Errorf("the role may not use the bucket %q", name)
	}
	return nil
}

// noAccount is the account of a cluster without --account-id. It owns no bucket at AWS.
const noAccount = "000000000000"

// Bucket returns a bucket that the role may use. owner is the expected account, or empty.
func (r *Role) Bucket(name, owner string) (bucket.Store, error) {
	if err := r.allows(name); err != nil {
		return nil, err
	}
	if !r.checkOwner || owner == noAccount {
		owner = ""
	}
	return r.server.Open(name, owner), nil
}

// Catalog returns the role's catalog, with the warehouse to send. If the role leaves the warehouse to
// channels, that is the name of the table's bucket, or its ARN for S3 Tables.
func (r *Role) Catalog(t *pb.ChannelTable) Catalog {
	c := r.catalog
	switch {
	case c.Warehouse != "" || c.DefaultWarehouse:
	case c.SigningName == "s3tables":
		c.Warehouse = t.BucketArn
	default:
		c.Warehouse = path.Base(t.BucketArn)
	}
	return c
}

// MaxSchema is the size limit of AWS Glue. A schema becomes part of the metadata.
const MaxSchema = 170_000

// ErrSchemaSize means that a schema exists, but is too large.
var ErrSchemaSize = fmt.Errorf("has more than %d bytes", MaxSchema)

// Schema returns the text of the schema arn:aws:glue:REGION:ACCOUNT:schema/REGISTRY/NAME.
func (s *Set) Schema(arn string) (string, error) {
	_, name, _ := strings.Cut(arn, ":schema/")
	switch {
	case s.schemas == "":
		return "", errors.New("the gateway has no schemas: start it with --schemas DIR")
	case strings.Count(name, "/") != 1 || !fs.ValidPath(name):
		return "", errors.New("the ARN of a schema must end with :schema/REGISTRY/NAME")
	}
	var text []byte
	f, err := os.DirFS(s.schemas).Open(name + ".json")
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, MaxSchema+1))
	}
	switch {
	case err != nil:
		return "", fmt.Errorf("the gateway can't read %s.json in the directory of --schemas: %w", name, cmp.Or(errors.Unwrap(err), err))
	case len(text) > MaxSchema:
		return "", fmt.Errorf("the schema %s %w", name, ErrSchemaSize)
	}
	return string(text), nil
}
