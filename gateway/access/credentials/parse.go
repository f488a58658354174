package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/quota"
	"shardstream/internal/lazy"
	"shardstream/internal/reload"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// file is a credentials file in YAML. A key needs only access-key and secret-key:
//
//	keys:
//	  - access-key: AKIDORDERS
//	    secret-key: 3dUyGkq...           # or secret-key-file: secrets/orders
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
//	issuers:
//	  - {url: "https://idp.example.org", audience: shardstream}  # optional: ca-file or jwks-file
//	identities:
//	  - role: orders-writer
//	    issuer: "https://idp.example.org"
//	    subjects: ["shop:*"]
//	    keys: [AKIDORDERS]               # may call AssumeRole; default: none
//	    max-session: 1h
//	    streams: [orders]                # and the other rights of a key
//
// streams can also give each pattern its actions: {orders: [Get*], invoices: [PutRecord*]}.
// A member without a value never gets its default. A list is then empty, and any other member is a missing value.
type file struct {
	Keys       []entry         `yaml:"keys"`
	Tenants    []tenantEntry   `yaml:"tenants"`
	Issuers    []issuerEntry   `yaml:"issuers"`
	Identities []identityEntry `yaml:"identities"`
}

type entry struct {
	AccessKey     string    `yaml:"access-key"`
	SecretKey     string    `yaml:"secret-key"`
	SecretKeyFile string    `yaml:"secret-key-file"`
	SessionToken  yaml.Node `yaml:"session-token"`
	Expires       yaml.Node `yaml:"expires"`
	User          yaml.Node `yaml:"user"`
	rightsEntry
}

func (e *entry) limits() members {
	all := e.rightsEntry.limits()
	all["session-token"], all["expires"], all["user"] = &e.SessionToken, &e.Expires, &e.User
	return all
}

type tenantEntry struct {
	Name    string    `yaml:"name"`
	Streams yaml.Node `yaml:"streams"`
	Quotas  yaml.Node `yaml:"quotas"`
	Place   yamlfile.Position
}

// missingValue is a mistake that disables only its entry. An operator can make most of them by removing something from a valid file.
type missingValue struct{ error }

func missingf(format string, args ...any) error { return missingValue{fmt.Errorf(format, args...)} }

var (
	accessKeyForm = lazy.Regexp(`^[A-Za-z0-9_.-]{1,128}$`)
	userForm      = lazy.Regexp(`^[A-Za-z0-9_+=,.@/-]{1,128}$`)
	userARNForm   = lazy.Regexp(`^arn:[a-z-]+:(iam|sts)::[0-9]{12}:[A-Za-z0-9_+=,.@/-]{1,512}$`)
)

// Settings has what the meaning of a file depends on.
type Settings struct {
	Dir string // relative paths begin here
	// KubernetesAudience adds issuer.OwnCluster with this audience to a file that lacks that issuer.
	KubernetesAudience string
	// CheckFiles reads the files that the credentials file names, and makes an unusable one a missing value. An issuer then stays
	// trusted, with the keys that the gateway has. Without CheckFiles, no request can use a key that has a secret-key-file.
	CheckFiles bool
	// Baseline is for a file that is only the argument of ChangesSince. It accepts known secrets, broad patterns and unusable
	// files, because the change under review may be their correction.
	Baseline bool
}

// Parse is Settings.Parse without settings.
func Parse(text []byte) (*Set, error) { return Settings{}.Parse(text) }

// Parse parses the credentials file with which a gateway starts. Unlike Set.Next, it refuses missing values.
// Its errors have one line and contain no secrets.
func (settings Settings) Parse(text []byte) (*Set, error) {
	s, err := settings.ParseIncomplete(text)
	if err == nil && len(s.Missing) > 0 {
		return nil, s.Missing[0]
	}
	return s, err
}

// ParseIncomplete is like Parse, but lists all missing values in the set. Such a set must not serve requests.
func (settings Settings) ParseIncomplete(text []byte) (*Set, error) {
	return (&Set{settings: settings}).Next(text)
}

// set returns the content of a decoded file, which replaces old.
func (f *file) set(old *Set) (*Set, error) {
	s := &Set{
		settings: old.settings, byKey: make(map[string]*Credential), roles: make(map[string]*role),
		sources: make(reload.Sources), places: make(map[entryID]yamlfile.Position),
	}
	if err := s.setTenants(f.Tenants); err != nil {
		return nil, err
	}
	seen := make(map[string]bool)
	for i, e := range f.Keys {
		if seen[e.AccessKey] && e.AccessKey != "" {
			return nil, e.Place.Wrap(fmt.Errorf("key %d: access-key %s occurs twice", i+1, e.AccessKey))
		}
		seen[e.AccessKey] = true
		c, err := e.credential(s)
		if err == nil && c.secretFile != "" {
			err = s.setSecretFromFile(c)
		}
		if err == nil && !s.settings.Baseline {
			err = c.checkSecret()
		}
		if err == nil {
			s.byKey[c.AccessKey] = c
			s.Warnings = append(s.Warnings, c.idleActions()...)
			s.noteWeakSecret(c)
			err = c.checkUnused()
		}
		if err != nil {
			if err := s.noteMissing(e.Place.Wrap(fmt.Errorf("key %d: %w", i+1, err))); err != nil {
				return nil, err
			}
		}
	}
	if err := cmp.Or(s.setIssuers(f.Issuers), s.setRoles(f.Identities)); err != nil {
		return nil, err
	}
	return s, nil
}

// noteMissing adds a missing value to s.Missing. It returns any other error.
func (s *Set) noteMissing(err error) error {
	if !errors.As(err, new(missingValue)) {
		return err
	}
	s.Missing = append(s.Missing, err)
	return nil
}

func (s *Set) setTenants(entries []tenantEntry) (err error) {
	var all []quota.Entry
	for i, e := range entries {
		if e.Name == "" {
			s.Missing = append(s.Missing, e.Place.Wrap(fmt.Errorf("tenant %d: name is missing", i+1)))
			continue
		}
		t := quota.Entry{Name: e.Name}
		if yamlfile.IsBlank(e.Quotas) {
			return e.Place.WrapAt("quotas", "", fmt.Errorf("tenant %q: quotas has no value; leave it out for no limit", e.Name))
		}
		if err := cmp.Or(yamlfile.List("streams", e.Streams, &t.Streams), yamlfile.Value("quotas", e.Quotas, &t.Quotas)); err != nil {
			return err
		}
		if err := t.CheckStreams(); err != nil {
			s.Missing, t.Streams = append(s.Missing, e.Place.Wrap(fmt.Errorf("tenant %q: %w", e.Name, err))), []string{}
		}
		if _, err := quota.Parse([]quota.Entry{t}); err != nil {
			return e.Place.Wrap(err)
		}
		all = append(all, t)
		s.places[entryID{"tenants", e.Name}] = e.Place
	}
	s.Tenants, err = quota.Parse(all)
	return err
}

func (e *entry) credential(s *Set) (*Credential, error) {
	switch {
	case e.AccessKey == "":
		return nil, missingf("access-key is missing")
	case !accessKeyForm().MatchString(e.AccessKey):
		return nil, errors.New("access-key must be 1 to 128 letters, digits, '_', '.' or '-'")
	case e.SecretKey == "" && e.SecretKeyFile == "":
		return nil, missingf("secret-key of %s is missing: give it, or secret-key-file", e.AccessKey)
	case e.SecretKey != "" && e.SecretKeyFile != "":
		return nil, fmt.Errorf("%s has both secret-key and secret-key-file: remove one", e.AccessKey)
	}
	for _, name := range []string{"session-token", "expires", "user"} {
		if yamlfile.IsBlank(*e.limits()[name]) {
			return nil, e.Place.WrapAt(name, "", missingf("%s of %s has no value: give it one, or remove the field", name, e.AccessKey))
		}
	}
	c := &Credential{AccessKey: e.AccessKey, user: e.AccessKey, rights: rights{Owner: e.AccessKey}}
	c.Secret.Key, c.secretFile = e.SecretKey, s.settings.resolve(e.SecretKeyFile)
	var expires string
	if err := cmp.Or(
		yamlfile.Value("session-token", e.SessionToken, &c.Secret.Token), yamlfile.Value("expires", e.Expires, &expires),
		yamlfile.Value("user", e.User, &c.user),
	); err != nil {
		return nil, err
	}
	return c, cmp.Or(c.setExpires(expires, e.Expires.Line), e.Place.WrapAt("user", "", c.checkUser()), c.set(&e.rightsEntry, &s.Tenants))
}

func (c *Credential) setExpires(text string, line int) (err error) {
	if text == "" {
		return nil
	}
	if c.Secret.Expires, err = values.Instant(text, time.UTC); err != nil {
		return fmt.Errorf("line %d: expires of %s: %w", line, c.AccessKey, err)
	}
	if c.Secret.Expires.IsZero() { // templates write this for an unset time, and sigv4 reads it as "never"
		return missingf("line %d: expires of %s is the zero time: give it a value, or remove the field", line, c.AccessKey)
	}
	return nil
}

func (c *Credential) checkUser() error {
	switch {
	case c.hasARN() && !userARNForm().MatchString(c.user):
		return fmt.Errorf("user %q of %s is not the ARN of a user or role", c.user, c.AccessKey)
	case !c.hasARN() && !userForm().MatchString(c.user):
		return fmt.Errorf("user %q of %s must be letters, digits and _+=,.@/-", c.user, c.AccessKey)
	}
	return nil
}
