package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/issuer"
	"shardstream/internal/yamlfile"
)

// This file reads two lists of the credentials file. "issuers" has the OpenID Connect providers whose tokens the gateway
// accepts. "identities" has the IAM-style roles, which such a token or an access key can assume for a session.

type issuerEntry struct {
	URL      string    `yaml:"url"`
	Audience yaml.Node `yaml:"audience"`
	CAFile   yaml.Node `yaml:"ca-file"`
	JWKSFile yaml.Node `yaml:"jwks-file"`
	Place    yamlfile.Position
}

type identityEntry struct {
	Role        string    `yaml:"role"`
	Issuer      yaml.Node `yaml:"issuer"`
	Subjects    yaml.Node `yaml:"subjects"`
	Claims      yaml.Node `yaml:"claims"`
	ConfirmWide bool      `yaml:"confirm-wide"`
	Keys        yaml.Node `yaml:"keys"`
	MaxSession  yaml.Node `yaml:"max-session"`
	rightsEntry
}

func (e *identityEntry) limits() members {
	all := e.rightsEntry.limits()
	all["max-session"] = &e.MaxSession
	all["claims"] = &e.Claims
	all["subjects"] = &e.Subjects
	return all
}

// role is an entry of the list "identities".
type role struct {
	rights
	issuers    []issuer.Config
	subjects   []string   // see subjectPatterns
	claims     claimLists // patterns
	keys       []string   // access keys
	maxSession time.Duration
}

// rolePrefix begins the Owner of a role's sessions. No access key has a slash.
const rolePrefix = "role/"

var roleNameForm = regexp.MustCompile(`^[A-Za-z0-9_+=,.@-]{1,64}$`)

// IssuersOf returns the URLs of the issuers that a role trusts.
func (s *Set) IssuersOf(roleName string) (urls []string) {
	if r := s.roles[roleName]; r != nil {
		for _, c := range r.issuers {
			urls = append(urls, c.URL)
		}
	}
	return urls
}

func findIssuer(all []issuer.Config, url string) int {
	return slices.IndexFunc(all, func(c issuer.Config) bool { return c.URL == url })
}

// oneOrMore decodes a member that has a single value or a list.
func oneOrMore(name string, n yaml.Node, into *[]string) error {
	if n.Kind != yaml.ScalarNode {
		return yamlfile.List(name, n, into)
	}
	text, err := yamlfile.Member{Name: name, Line: n.Line, Value: &n}.Text()
	if text != "" {
		*into = []string{text}
	}
	return err
}

func (s *Set) setIssuers(entries []issuerEntry) error {
	for i, e := range entries {
		c, err := e.config(s.settings)
		if err == nil && findIssuer(s.Issuers, c.URL) >= 0 {
			err = fmt.Errorf("url %s occurs twice; for several audiences, give one entry a list", c.URL)
		}
		if err == nil {
			s.Issuers = append(s.Issuers, c)
			s.places[entryID{"issuers", c.URL}] = e.Place
		} else if err := s.noteMissing(e.Place.Wrap(fmt.Errorf("issuer %d: %w", i+1, err))); err != nil {
			return err
		}
	}
	if s.settings.CheckFiles && !s.settings.Baseline {
		for _, c := range s.Issuers {
			for _, path := range []string{c.CAFile, c.JWKSFile} {
				if path != "" {
					// Reading the file adds it to the sources, which the gateway watches for changes.
					_, _ = s.sources.Read(path) // CheckFiles reports the error
				}
			}
			if err := c.CheckFiles(); err != nil {
				s.Missing = append(s.Missing, fmt.Errorf("issuer %s: %w", c.URL, err))
			}
		}
	}
	// --kubernetes-audience trusts the gateway's own Kubernetes cluster, unless the file has an entry for that issuer. A
	// disabled entry counts too: its jwks-file may have named the keys of another cluster, and the default must not replace
	// those.
	listed := slices.ContainsFunc(entries, func(e issuerEntry) bool { return e.URL == issuer.OwnCluster })
	if audience := s.settings.KubernetesAudience; audience != "" && !listed {
		s.Issuers = append(s.Issuers, issuer.Config{URL: issuer.OwnCluster, Audiences: []string{audience}})
	}
	return nil
}

func (e *issuerEntry) config(settings Settings) (issuer.Config, error) {
	c := issuer.Config{URL: e.URL}
	switch err := oneOrMore("audience", e.Audience, &c.Audiences); {
	case err != nil:
		return c, err
	case e.URL == "":
		return c, missingf("url is missing")
	case len(c.Audiences) == 0:
		return c, missingf("audience is missing: give the value that tokens for this cluster have in their claim aud")
	case yamlfile.IsBlank(e.CAFile) || yamlfile.IsBlank(e.JWKSFile):
		return c, missingf("ca-file or jwks-file has no value: give it one, or remove the field")
	}
	if err := cmp.Or(yamlfile.Value("ca-file", e.CAFile, &c.CAFile), yamlfile.Value("jwks-file", e.JWKSFile, &c.JWKSFile)); err != nil {
		return c, err
	}
	c.CAFile, c.JWKSFile = settings.resolve(c.CAFile), settings.resolve(c.JWKSFile)
	if err := c.Check(); err != nil {
		return c, missingValue{err} // the removal of jwks-file can cause it
	}
	return c, nil
}

// setRoles must run after the keys and the issuers are set.
func (s *Set) setRoles(entries []identityEntry) error {
	seen := make(map[string]bool)
	for i, e := range entries {
		if seen[e.Role] && e.Role != "" {
			return e.Place.Wrap(fmt.Errorf("identity %d: role %s occurs twice", i+1, e.Role))
		}
		seen[e.Role] = true
		r, err := e.role(s)
		if err == nil {
			s.roles[e.Role] = r
			err = cmp.Or(r.trust(&e, s), r.checkUnused())
			// Drop the unknown keys, which trust has reported. One may be a secret in the wrong field, and the list of gains,
			// which reaches the log, quotes a role's keys.
			r.keys = slices.DeleteFunc(r.keys, func(key string) bool { return s.byKey[key] == nil })
			s.Warnings = append(s.Warnings, r.idleActions()...)
			if broad := r.broadPatterns(); len(broad) > 0 && !e.ConfirmWide && !s.settings.Baseline {
				delete(s.roles, e.Role)
				s.Missing = append(s.Missing, broad...)
			}
		}
		if err != nil {
			if err := s.noteMissing(e.Place.Wrap(fmt.Errorf("identity %d: %w", i+1, err))); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *identityEntry) role(s *Set) (*role, error) {
	r := &role{rights: rights{Owner: rolePrefix + e.Role}, maxSession: defaultSession}
	switch {
	case e.Role == "":
		return nil, missingf("role is missing")
	case !roleNameForm.MatchString(e.Role):
		return nil, errors.New("role must be a name of 1 to 64 letters, digits and _+=,.@-, not an ARN")
	case yamlfile.IsBlank(e.MaxSession):
		return nil, missingf("max-session of %s has no value: give it one, or remove the field", r.Owner)
	}
	if err := cmp.Or(
		yamlfile.List("subjects", e.Subjects, &r.subjects), yamlfile.List("keys", e.Keys, &r.keys),
		yamlfile.Value("max-session", e.MaxSession, &r.maxSession), r.setClaims(e.Claims),
	); err != nil {
		return nil, err
	}
	if r.maxSession < time.Second || r.maxSession > MaxSession {
		return nil, fmt.Errorf("max-session of %s must be from 1s to 12h", r.Owner)
	}
	return r, r.set(&e.rightsEntry, &s.Tenants)
}

// trust sets the role's issuers, and returns a missing value if some of the callers that the entry names can't assume the role.
// The role still works for its other callers.
func (r *role) trust(e *identityEntry, s *Set) error {
	var urls, unlisted []string
	if err := oneOrMore("issuer", e.Issuer, &urls); err != nil {
		return err
	}
	for _, url := range urls {
		if i := findIssuer(s.Issuers, url); i >= 0 {
			r.issuers = append(r.issuers, s.Issuers[i])
		} else {
			unlisted = append(unlisted, url)
		}
	}
	hasRule := r.subjects != nil || r.claims != nil
	switch unknown := slices.IndexFunc(r.keys, func(key string) bool { return s.byKey[key] == nil }); {
	case len(urls) == 0 && (hasRule || r.keys == nil):
		return missingf("%s needs an issuer with subjects or claims, or keys", r.Owner)
	case unlisted != nil:
		return missingf("issuer %q of %s is not in the list \"issuers\"", unlisted[0], r.Owner)
	case len(urls) > 0 && !hasRule:
		return missingf("%s needs subjects or claims, which say whose tokens may assume it", r.Owner)
	case r.claims != nil && len(r.claims) == 0:
		return missingf("claims of %s has no value: give it one, such as {groups: [support]}", r.Owner)
	case unknown >= 0: // the entry may be a secret, so don't quote it
		return missingf("entry %d in keys of %s is no access key of the list \"keys\"", unknown+1, r.Owner)
	}
	return nil
}
