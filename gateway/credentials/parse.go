package credentials

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/dynamodb"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/policy"
	"shardstream/gateway/quota"
)

// file is a credentials file in YAML. Only access-key and secret-key are required:
//
//	keys:
//	  - access-key: AKIDORDERS
//	    secret-key: 3dUyGkq...
//	    session-token: ...               # each request must have it; default: none
//	    expires: 2027-01-01T00:00:00Z    # default: never
//	    user: orders-writer              # name or ARN; default: the access key
//	    actions: [Put*, kinesis:ListShards]                          # default: all
//	    streams: [orders, team-a-*, "arn:aws:kinesis:*:*:stream/x"]  # default: the tenant's, or all
//	    leases: [team-a-*]               # default: none if streams are limited, else all
//	    roles: [team-a-lake]             # for channels; names or ARNs; default: as for leases
//	    tenant: team-a                   # default: none
//	tenants:
//	  - {name: team-a, streams: [team-a-*], quotas: {shards: 100}}
type file struct {
	Keys    *[]entry      `yaml:"keys"`
	Tenants []quota.Entry `yaml:"tenants"`
}

type entry struct {
	AccessKey    string    `yaml:"access-key"`
	SecretKey    string    `yaml:"secret-key"`
	SessionToken string    `yaml:"session-token"`
	Expires      string    `yaml:"expires"`
	User         string    `yaml:"user"`
	Tenant       string    `yaml:"tenant"`
	Actions      *[]string `yaml:"actions"`
	Streams      *[]string `yaml:"streams"`
	Leases       *[]string `yaml:"leases"`
	Roles        *[]string `yaml:"roles"`
}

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

// Parse parses the text of a credentials file. Its errors have one line and contain no
// secrets.
func Parse(text []byte) (*Set, error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	var f file
	if err := d.Decode(&f); err != nil && err != io.EOF {
		return nil, oneLine(err)
	}
	if f.Keys == nil {
		return nil, errors.New("there is no list \"keys\" of access keys in the file")
	}
	if err := d.Decode(new(any)); err != io.EOF {
		return nil, errors.New("the file has more than one document")
	}
	tenants, err := quota.Parse(f.Tenants)
	if err != nil {
		return nil, err
	}
	s := &Set{Tenants: tenants, byKey: make(map[string]*Credential, len(*f.Keys))}
	for i, e := range *f.Keys {
		c, err := e.credential(&tenants)
		if err != nil {
			return nil, fmt.Errorf("key %d: %w", i+1, err)
		}
		if s.byKey[c.AccessKey] != nil {
			return nil, fmt.Errorf("key %d: access-key %s occurs twice", i+1, c.AccessKey)
		}
		s.byKey[c.AccessKey] = c
	}
	return s, nil
}

func (e *entry) credential(tenants *quota.Tenants) (*Credential, error) {
	switch {
	case e.AccessKey == "":
		return nil, errors.New("access-key is missing")
	case !accessKeyForm.MatchString(e.AccessKey):
		return nil, errors.New("access-key must be 1 to 128 letters, digits, '_', '.' or '-'")
	case e.SecretKey == "":
		return nil, fmt.Errorf("secret-key of %s is missing", e.AccessKey)
	}
	c := &Credential{AccessKey: e.AccessKey, user: e.User}
	c.Secret.Key, c.Secret.Token = e.SecretKey, e.SessionToken
	if e.Expires != "" {
		var err error
		if c.Secret.Expires, err = time.Parse(time.RFC3339, e.Expires); err != nil {
			return nil, fmt.Errorf("expires of %s must be a time such as 2027-01-01T00:00:00Z", e.AccessKey)
		}
	}
	c.user = cmp.Or(c.user, e.AccessKey)
	if strings.HasPrefix(c.user, "arn:") {
		if !userARNForm.MatchString(c.user) {
			return nil, fmt.Errorf("user %q of %s is not the ARN of a user or role", c.user, e.AccessKey)
		}
	} else if !userForm.MatchString(c.user) {
		return nil, fmt.Errorf("user %q of %s must be letters, digits and _+=,.@/-", c.user, e.AccessKey)
	}
	if e.Actions != nil {
		c.actions = make([]string, 0, len(*e.Actions))
		for _, a := range *e.Actions {
			if !strings.Contains(a, ":") && a != "*" {
				a = actionPrefix + a
			}
			if !isAction(a) {
				return nil, fmt.Errorf("action %q of %s matches no operation; valid ones are for example PutRecord, kinesis:Get*, dynamodb:* and *", a, e.AccessKey)
			}
			c.actions = append(c.actions, a)
		}
	}
	if e.Tenant != "" {
		t := tenants.ByName[e.Tenant]
		if t == nil {
			return nil, fmt.Errorf("tenant %q of %s is not in the list \"tenants\"", e.Tenant, e.AccessKey)
		}
		if t.Patterns == nil && e.Streams == nil {
			return nil, fmt.Errorf("%s or its tenant %q needs a list of streams; for all streams, give the key streams: [\"*\"]", e.AccessKey, t.Name)
		}
		c.Tenant, c.streams = t.Name, t.Patterns
	}
	if e.Streams != nil {
		c.streams = make([]string, 0, len(*e.Streams))
		for _, p := range *e.Streams {
			if !streamForm.MatchString(p) && !streamARNForm.MatchString(p) {
				return nil, fmt.Errorf("stream %q of %s must be a name or an ARN; it may contain the wildcards * and ?", p, e.AccessKey)
			}
			c.streams = append(c.streams, p)
		}
	}
	return c, cmp.Or(e.setLeases(c), e.setRoles(c))
}

func (e *entry) setRoles(c *Credential) error {
	if e.Roles == nil {
		return nil
	}
	c.roles = append([]string{}, *e.Roles...)
	for _, p := range c.roles {
		if !roleForm.MatchString(p) {
			return fmt.Errorf("role %q of %s must be the name or the ARN of a role; it may contain the wildcards * and ?", p, e.AccessKey)
		}
	}
	if len(c.roles) > 0 && !c.AllowsAction(passRole) {
		return fmt.Errorf("%s has roles but no action for them; add %s to its actions", e.AccessKey, passRole)
	}
	return nil
}

func (e *entry) setLeases(c *Credential) error {
	if e.Leases == nil {
		return nil
	}
	c.leases = append([]string{}, *e.Leases...)
	for _, p := range c.leases {
		if !leaseForm.MatchString(p) {
			return fmt.Errorf("leases %q of %s must be the name of a table; it may contain the wildcards * and ?", p, e.AccessKey)
		}
	}
	if len(c.leases) > 0 && !slices.ContainsFunc(leaseActions, c.AllowsAction) {
		return fmt.Errorf("%s has leases but no action for them; add dynamodb:* and cloudwatch:PutMetricData to its actions", e.AccessKey)
	}
	return nil
}

// leaseActions lists the actions to which a list of leases applies.
var leaseActions = func() []string {
	all := []string{"cloudwatch:PutMetricData"}
	for _, op := range dynamodb.Operations {
		all = append(all, "dynamodb:"+op)
	}
	return all
}()

// isAction reports whether a pattern matches at least one action. Any other pattern is a typo.
func isAction(pattern string) bool {
	if policy.MatchAction(pattern, passRole) || slices.ContainsFunc(leaseActions, func(action string) bool { return policy.MatchAction(pattern, action) }) {
		return true
	}
	return slices.ContainsFunc(append(kinesis.Ops(), kinesis.AssociateStreamsWithQueue, kinesis.AssociateStreamsWithChannel), func(op kinesis.Op) bool {
		return policy.MatchAction(pattern, actionPrefix+string(op))
	})
}

var (
	goTypes = regexp.MustCompile(` (in type|into) \S+`)
	values  = regexp.MustCompile("`[^`]*`")
)

// oneLine returns a YAML error as one line, without Go types, and without values, which may be
// secret.
func oneLine(err error) error {
	text := strings.Join(strings.Fields(err.Error()), " ")
	text = values.ReplaceAllString(goTypes.ReplaceAllString(text, ""), "value")
	text = strings.TrimPrefix(text, "yaml: ")
	return errors.New(strings.TrimPrefix(text, "unmarshal errors: "))
}
