package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/issuer"
	"shardstream/internal/yamlfile"
)

type issuerEntry struct {
	URL      string    `yaml:"url"`
	Audience string    `yaml:"audience"`
	CAFile   yaml.Node `yaml:"ca-file"`
	JWKSFile yaml.Node `yaml:"jwks-file"`
}

type identityEntry struct {
	Role       string    `yaml:"role"`
	Issuer     string    `yaml:"issuer"`
	Subjects   yaml.Node `yaml:"subjects"`
	Keys       yaml.Node `yaml:"keys"`
	MaxSession yaml.Node `yaml:"max-session"`
	rightsEntry
}

func (e *identityEntry) limits() members {
	all := e.rightsEntry.limits()
	all["max-session"] = &e.MaxSession
	return all
}

// role is an entry of the list "identities".
type role struct {
	rights
	issuer     issuer.Config // zero if the role trusts no issuer
	subjects   []string      // patterns
	keys       []string      // access keys
	maxSession time.Duration
}

// rolePrefix begins the Owner of a role's sessions. No access key has a slash.
const rolePrefix = "role/"

var roleNameForm = regexp.MustCompile(`^[A-Za-z0-9_+=,.@-]{1,64}$`)

// IssuerOf returns the URL of the issuer that a role trusts, or "".
func (s *Set) IssuerOf(roleName string) string {
	if r := s.roles[roleName]; r != nil {
		return r.issuer.URL
	}
	return ""
}

func (s *Set) findIssuer(url string) int {
	return slices.IndexFunc(s.Issuers, func(c issuer.Config) bool { return c.URL == url })
}

func (s *Set) setIssuers(entries []issuerEntry) error {
	for i, e := range entries {
		c, err := e.config(s.settings.Dir)
		if err == nil && s.findIssuer(c.URL) >= 0 {
			err = fmt.Errorf("url %s occurs twice", c.URL)
		}
		if err == nil {
			s.Issuers = append(s.Issuers, c)
		} else if err := s.noteGap(fmt.Errorf("issuer %d: %w", i+1, err)); err != nil {
			return err
		}
	}
	// A disabled entry counts too, because its jwks-file may have stood for another cluster.
	listed := slices.ContainsFunc(entries, func(e issuerEntry) bool { return e.URL == issuer.OwnCluster })
	if audience := s.settings.KubernetesAudience; audience != "" && !listed {
		s.Issuers = append(s.Issuers, issuer.Config{URL: issuer.OwnCluster, Audience: audience})
	}
	return nil
}

func (e *issuerEntry) config(dir string) (issuer.Config, error) {
	c := issuer.Config{URL: e.URL, Audience: e.Audience}
	switch {
	case e.URL == "":
		return c, gapf("url is missing")
	case e.Audience == "":
		return c, gapf("audience is missing: give the value that tokens for this cluster have in their claim aud")
	case yamlfile.IsBlank(e.CAFile) || yamlfile.IsBlank(e.JWKSFile):
		return c, gapf("ca-file or jwks-file has no value: give it one, or remove the member")
	}
	if err := cmp.Or(yamlfile.Value("ca-file", e.CAFile, &c.CAFile), yamlfile.Value("jwks-file", e.JWKSFile, &c.JWKSFile)); err != nil {
		return c, err
	}
	for _, path := range []*string{&c.CAFile, &c.JWKSFile} {
		if *path != "" && !filepath.IsAbs(*path) {
			*path = filepath.Join(dir, *path)
		}
	}
	if err := c.Check(); err != nil {
		return c, gap{err} // the removal of jwks-file can cause it
	}
	return c, nil
}

// setRoles must run after the keys and the issuers are set.
func (s *Set) setRoles(entries []identityEntry) error {
	seen := make(map[string]bool)
	for i, e := range entries {
		if seen[e.Role] && e.Role != "" {
			return fmt.Errorf("identity %d: role %s occurs twice", i+1, e.Role)
		}
		seen[e.Role] = true
		r, err := e.role(s)
		if err == nil {
			s.roles[e.Role] = r
			err = cmp.Or(r.trust(&e, s), r.checkUnused())
		}
		if err != nil {
			if err := s.noteGap(fmt.Errorf("identity %d: %w", i+1, err)); err != nil {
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
		return nil, gapf("role is missing")
	case !roleNameForm.MatchString(e.Role):
		return nil, errors.New("role must be a name of 1 to 64 letters, digits and _+=,.@-, not an ARN")
	case yamlfile.IsBlank(e.MaxSession):
		return nil, gapf("max-session of %s has no value: give it one, or remove the member", r.Owner)
	}
	if err := cmp.Or(
		yamlfile.List("subjects", e.Subjects, &r.subjects), yamlfile.List("keys", e.Keys, &r.keys),
		yamlfile.Value("max-session", e.MaxSession, &r.maxSession),
	); err != nil {
		return nil, err
	}
	if r.maxSession < time.Second || r.maxSession > MaxSession {
		return nil, fmt.Errorf("max-session of %s must be from 1s to 12h", r.Owner)
	}
	return r, r.set(&e.rightsEntry, &s.Tenants)
}

// trust sets the role's issuer, and returns what keeps callers from assuming the role. The role
// still works for its other callers.
func (r *role) trust(e *identityEntry, s *Set) error {
	i := s.findIssuer(e.Issuer)
	if i >= 0 {
		r.issuer = s.Issuers[i]
	}
	switch unknown := slices.IndexFunc(r.keys, func(key string) bool { return s.byKey[key] == nil }); {
	case e.Issuer == "" && (r.subjects != nil || r.keys == nil):
		return gapf("%s needs an issuer with subjects, or keys", r.Owner)
	case e.Issuer != "" && i < 0:
		return gapf("issuer %q of %s is not in the list \"issuers\"", e.Issuer, r.Owner)
	case e.Issuer != "" && r.subjects == nil:
		return gapf("%s needs subjects; for everyone who has a token of its issuer, write subjects: [\"*\"]", r.Owner)
	case unknown >= 0: // the entry may be a secret, so don't quote it
		return gapf("entry %d in keys of %s is no access key of the list \"keys\"", unknown+1, r.Owner)
	}
	return nil
}
