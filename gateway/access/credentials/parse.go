package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/policy"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// file is a credentials file in YAML. Only access-key and secret-key are required:
//
//	keys:
//	  - access-key: AKIDORDERS
//	    secret-key: 3dUyGkq...
//	    session-token: ...               # each request must have it; default: none
//	    expires: 2027-01-01T00:00:00Z    # default: never
//	    user: orders-writer              # name or ARN; default: the access key
//	    actions: [PutRecord*, kinesis:ListShards]                    # default: all
//	    streams: [orders, team-a-*, "arn:aws:kinesis:*:*:stream/x"]  # default: the tenant's, or all
//	    leases: [team-a-*]               # default: none if streams are limited, else all
//	    roles: [team-a-lake]             # for channels and mappings; names or ARNs; default: as for leases
//	    tenant: team-a                   # default: none
//	tenants:
//	  - {name: team-a, streams: [team-a-*], quotas: {shards: 100}}
//
// A member without a value never gets its default. A list is then empty, and any other member is a gap.
type file struct {
	Keys    []entry       `yaml:"keys"`
	Tenants []tenantEntry `yaml:"tenants"`
}

type entry struct {
	AccessKey    string    `yaml:"access-key"`
	SecretKey    string    `yaml:"secret-key"`
	SessionToken yaml.Node `yaml:"session-token"`
	Expires      yaml.Node `yaml:"expires"`
	User         yaml.Node `yaml:"user"`
	Tenant       yaml.Node `yaml:"tenant"`
	Actions      yaml.Node `yaml:"actions"`
	Streams      yaml.Node `yaml:"streams"`
	Leases       yaml.Node `yaml:"leases"`
	Roles        yaml.Node `yaml:"roles"`
}

// limits returns the optional members by their names.
func (e *entry) limits() map[string]*yaml.Node {
	return map[string]*yaml.Node{
		"session-token": &e.SessionToken, "expires": &e.Expires, "user": &e.User, "tenant": &e.Tenant,
		"actions": &e.Actions, "streams": &e.Streams, "leases": &e.Leases, "roles": &e.Roles,
	}
}

type tenantEntry struct {
	Name    string    `yaml:"name"`
	Streams yaml.Node `yaml:"streams"`
	Quotas  yaml.Node `yaml:"quotas"`
}

// gap is a mistake that an operator can make by removing something from a valid file.
type gap struct{ error }

func gapf(format string, args ...any) error { return gap{fmt.Errorf(format, args...)} }

const actionPrefix = "kinesis:"

var (
	accessKeyForm = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,128}$`)
	userForm      = regexp.MustCompile(`^[A-Za-z0-9_+=,.@/-]{1,128}$`)
	userARNForm   = regexp.MustCompile(`^arn:[a-z-]+:(iam|sts)::[0-9]{12}:[A-Za-z0-9_+=,.@/-]{1,512}$`)
	streamForm    = regexp.MustCompile(`^[A-Za-z0-9_.*?-]{1,128}$`)
	leaseForm     = regexp.MustCompile(`^[A-Za-z0-9_.*?-]{1,255}$`)
	roleForm      = regexp.MustCompile(`^(arn:[^:]+:iam::[^:]+:role/)?[A-Za-z0-9_+=,.@/*?-]{1,512}$`)
	streamARNForm = regexp.MustCompile(`^arn:[^:]+:[^:]+:[^:]*:[^:]*:.+$`)
)

// Parse parses the credentials file with which a gateway starts. Unlike Set.Next, it refuses gaps.
// Its errors have one line and contain no secrets.
func Parse(text []byte) (*Set, error) {
	s, err := new(Set).Next(text, false)
	if err == nil && len(s.Gaps) > 0 {
		return nil, s.Gaps[0]
	}
	return s, err
}

// set returns the keys and tenants of a decoded file.
func (f *file) set() (*Set, error) {
	s := &Set{byKey: make(map[string]*Credential), entries: make(map[string]entry)}
	if err := s.setTenants(f.Tenants); err != nil {
		return nil, err
	}
	for i, e := range f.Keys {
		if _, twice := s.entries[e.AccessKey]; twice && e.AccessKey != "" {
			return nil, fmt.Errorf("key %d: access-key %s occurs twice", i+1, e.AccessKey)
		}
		s.entries[e.AccessKey] = e
		c, err := e.credential(&s.Tenants)
		if err == nil {
			s.byKey[c.AccessKey] = c
			err = c.checkUnused()
		}
		if err != nil {
			err = fmt.Errorf("key %d: %w", i+1, err)
			if !errors.As(err, new(gap)) {
				return nil, err
			}
			s.Gaps = append(s.Gaps, err)
		}
	}
	return s, nil
}

func (s *Set) setTenants(entries []tenantEntry) (err error) {
	all := make([]quota.Entry, len(entries))
	for i, e := range entries {
		t := &all[i]
		t.Name = e.Name
		if yamlfile.IsBlank(e.Quotas) {
			return fmt.Errorf("tenant %q: quotas has no value; leave it out for no limit", e.Name)
		}
		if err := cmp.Or(yamlfile.List("streams", e.Streams, &t.Streams), yamlfile.Value("quotas", e.Quotas, &t.Quotas)); err != nil {
			return err
		}
		if err := t.CheckStreams(); err != nil {
			s.Gaps, t.Streams = append(s.Gaps, fmt.Errorf("tenant %q: %w", e.Name, err)), []string{}
		}
	}
	s.Tenants, err = quota.Parse(all)
	return err
}

func (e *entry) credential(tenants *quota.Tenants) (*Credential, error) {
	switch {
	case e.AccessKey == "":
		return nil, gapf("access-key is missing")
	case !accessKeyForm.MatchString(e.AccessKey):
		return nil, errors.New("access-key must be 1 to 128 letters, digits, '_', '.' or '-'")
	case e.SecretKey == "":
		return nil, gapf("secret-key of %s is missing", e.AccessKey)
	}
	for _, name := range []string{"session-token", "expires", "user", "tenant"} {
		if yamlfile.IsBlank(*e.limits()[name]) {
			return nil, gapf("%s of %s has no value: give it one, or remove the member", name, e.AccessKey)
		}
	}
	c := &Credential{AccessKey: e.AccessKey, user: e.AccessKey}
	c.Secret.Key = e.SecretKey
	var expires string
	if err := cmp.Or(
		yamlfile.Value("session-token", e.SessionToken, &c.Secret.Token), yamlfile.Value("expires", e.Expires, &expires),
		yamlfile.Value("user", e.User, &c.user), yamlfile.Value("tenant", e.Tenant, &c.Tenant),
		yamlfile.List("actions", e.Actions, &c.actions), yamlfile.List("streams", e.Streams, &c.streams),
		yamlfile.List("leases", e.Leases, &c.leases), yamlfile.List("roles", e.Roles, &c.roles),
	); err != nil {
		return nil, err
	}
	for i, a := range c.actions {
		if !strings.Contains(a, ":") && a != "*" {
			c.actions[i] = actionPrefix + a
		}
	}
	return c, cmp.Or(c.setExpires(expires, e.Expires.Line), c.checkUser(), c.checkLists(), c.joinTenant(tenants))
}

func (c *Credential) setExpires(text string, line int) (err error) {
	if text == "" {
		return nil
	}
	if c.Secret.Expires, err = values.Instant(text, time.UTC); err != nil {
		return fmt.Errorf("line %d: expires of %s: %w", line, c.AccessKey, err)
	}
	if c.Secret.Expires.IsZero() { // templates write this for an unset time, and sigv4 reads it as "never"
		return gapf("expires of %s is the zero time: give it a value, or remove the member", c.AccessKey)
	}
	return nil
}

func (c *Credential) checkUser() error {
	switch {
	case c.hasARN() && !userARNForm.MatchString(c.user):
		return fmt.Errorf("user %q of %s is not the ARN of a user or role", c.user, c.AccessKey)
	case !c.hasARN() && !userForm.MatchString(c.user):
		return fmt.Errorf("user %q of %s must be letters, digits and _+=,.@/-", c.user, c.AccessKey)
	}
	return nil
}

func (c *Credential) checkLists() error {
	for _, a := range c.actions {
		if !isAction(a) {
			return fmt.Errorf("action %q of %s matches no operation; valid ones are for example PutRecord, kinesis:Get*, dynamodb:* and *", a, c.AccessKey)
		}
	}
	for _, p := range c.streams {
		if !streamForm.MatchString(p) && !streamARNForm.MatchString(p) {
			return fmt.Errorf("stream %q of %s must be a name or an ARN; it may contain the wildcards * and ?", p, c.AccessKey)
		}
	}
	for _, p := range c.leases {
		if !leaseForm.MatchString(p) {
			return fmt.Errorf("leases %q of %s must be the name of a table; it may contain the wildcards * and ?", p, c.AccessKey)
		}
	}
	for _, p := range c.roles {
		if !roleForm.MatchString(p) {
			return fmt.Errorf("role %q of %s must be the name or the ARN of a role; it may contain the wildcards * and ?", p, c.AccessKey)
		}
	}
	return nil
}

// joinTenant gives a key without a list of streams the streams of its tenant.
func (c *Credential) joinTenant(tenants *quota.Tenants) error {
	switch t := tenants.ByName[c.Tenant]; {
	case c.Tenant == "":
	case t == nil:
		return gapf("tenant %q of %s is not in the list \"tenants\"", c.Tenant, c.AccessKey)
	case c.streams == nil && t.Patterns == nil:
		return gapf("%s or its tenant %q needs a list of streams; for all streams, give the key streams: [\"*\"]", c.AccessKey, t.Name)
	case c.streams == nil:
		c.streams = t.Patterns
	}
	return nil
}

// checkUnused reports leases and roles that the key's actions make useless. The key still works.
func (c *Credential) checkUnused() error {
	switch {
	case len(c.actions) == 0:
	case len(c.leases) > 0 && !slices.ContainsFunc(leaseActions, c.AllowsAction):
		return gapf("%s has leases but no action for them; add dynamodb:* and cloudwatch:PutMetricData to its actions, or remove its leases", c.AccessKey)
	case len(c.roles) > 0 && !c.AllowsAction(passRole):
		return gapf("%s has roles but no action for them; add %s to its actions, or remove its roles", c.AccessKey, passRole)
	}
	return nil
}

// leaseActions lists the actions to which a list of leases applies.
var leaseActions = []string{
	"cloudwatch:PutMetricData",
	"dynamodb:BatchWriteItem", "dynamodb:CreateTable", "dynamodb:DeleteItem", "dynamodb:DeleteTable",
	"dynamodb:DescribeContinuousBackups", "dynamodb:DescribeTable", "dynamodb:DescribeTimeToLive", "dynamodb:GetItem",
	"dynamodb:ListTables", "dynamodb:ListTagsOfResource", "dynamodb:PutItem", "dynamodb:Query", "dynamodb:Scan",
	"dynamodb:TagResource", "dynamodb:TransactWriteItems", "dynamodb:UntagResource", "dynamodb:UpdateContinuousBackups",
	"dynamodb:UpdateItem", "dynamodb:UpdateTable", "dynamodb:UpdateTimeToLive",
}

// mappingActions lists the actions for event source mappings.
var mappingActions = []string{
	"lambda:CreateEventSourceMapping", "lambda:DeleteEventSourceMapping", "lambda:GetEventSourceMapping", "lambda:ListEventSourceMappings",
	"lambda:ListTags", "lambda:TagResource", "lambda:UntagResource", "lambda:UpdateEventSourceMapping",
}

// isAction reports whether a pattern matches at least one action. Any other pattern is a typo.
func isAction(pattern string) bool {
	if slices.ContainsFunc(slices.Concat(leaseActions, mappingActions, []string{passRole}), func(action string) bool { return policy.MatchAction(pattern, action) }) {
		return true
	}
	return slices.ContainsFunc(kinesis.Actions(), func(op kinesis.Op) bool {
		return policy.MatchAction(pattern, actionPrefix+string(op))
	})
}
