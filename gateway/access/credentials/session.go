package credentials

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/access/policy"
)

// Gateways store no sessions. A session's token describes the session in plain text. Its access key and
// its secret are MACs of the token and of what the role trusts: the issuer and its audience, or the secret
// of the access key that has assumed the role. So a gateway computes them again, from the current file.
// The brokers provide the keys of the MACs.

const (
	defaultSession = time.Hour
	// MaxSession is the longest life of a session, as on AWS.
	MaxSession = 12 * time.Hour
	// grace is how long a session works after its expiry. Some SDKs use credentials until the last moment.
	grace = 5 * time.Second

	sessionPrefix = "ASIA"
	sessionKeyLen = 20
	tokenFormat   = "1 %s %s %d %d %t %q"
	maxToken      = 4096
	// maxSessions is the size at which the cache of sessions empties itself.
	maxSessions = 20_000
)

// Session is a use of a role.
type Session struct {
	Role    string
	Name    string // the caller's choice
	Issuer  string // the issuer's URL; "" if an access key has assumed the role
	Subject string // the token's subject, or that access key

	Issued, Expires time.Time

	key []byte // of the MACs
}

// These are the errors of Assume.
var (
	ErrNotTrusted = errors.New("the role does not exist, or does not list the caller")
	ErrTooLong    = errors.New("the session is longer than the role allows")
)

// Assume returns the credentials of a new session, which lasts for life. 0 means the default.
func (s *Set) Assume(n Session, life time.Duration, key []byte) (*Credential, error) {
	r := s.roles[n.Role]
	if r == nil || n.Issuer != "" && n.Issuer != r.issuer.URL {
		return nil, ErrNotTrusted
	}
	n.Expires = n.Issued.Add(min(cmp.Or(life, defaultSession), r.maxSession))
	token := base64.RawURLEncoding.EncodeToString(
		fmt.Appendf(nil, tokenFormat, n.Role, n.Name, n.Issued.UnixMilli(), n.Expires.UnixMilli(), n.Issuer != "", n.Subject))
	c := s.derive(token, key)
	switch {
	case c == nil:
		return nil, ErrNotTrusted
	case life > max(r.maxSession, defaultSession): // every role of AWS allows an hour, so SDKs ask for it
		return nil, ErrTooLong
	}
	return c, nil
}

// derive returns the credentials that belong to a token, or nil if its role does not trust its subject.
func (s *Set) derive(token string, key []byte) *Credential {
	plain, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		return nil
	}
	n := &Session{key: key}
	var issued, expires int64
	var byIssuer bool
	_, err = fmt.Sscanf(string(plain), tokenFormat, &n.Role, &n.Name, &issued, &expires, &byIssuer, &n.Subject)
	r := s.roles[n.Role]
	if err != nil || r == nil {
		return nil
	}
	n.Issued, n.Expires = time.UnixMilli(issued), time.UnixMilli(min(expires, issued+r.maxSession.Milliseconds()))
	c := &Credential{Session: n, rights: r.rights}
	c.Secret.Token, c.Secret.Expires = token, n.Expires.Add(grace)

	var trust [2]string
	switch source := s.byKey[n.Subject]; {
	case byIssuer && r.issuer.URL != "" && slices.ContainsFunc(r.subjects, func(p string) bool { return policy.Match(p, n.Subject) }):
		n.Issuer, trust = r.issuer.URL, [2]string{r.issuer.URL, r.issuer.Audience}
	case !byIssuer && source != nil && slices.Contains(r.keys, n.Subject):
		trust = [2]string{source.Secret.Key, source.Secret.Token}
		if end := source.Secret.Expires; !end.IsZero() && end.Before(c.Secret.Expires) {
			n.Expires, c.Secret.Expires = end.Add(-grace), end
		}
	default:
		return nil
	}
	mac := func(purpose string) []byte {
		h := hmac.New(sha256.New, key)
		fmt.Fprintf(h, "%s %q %q", purpose, trust, token)
		return h.Sum(nil)
	}
	c.AccessKey = (sessionPrefix + base32.StdEncoding.EncodeToString(mac("access key")))[:sessionKeyLen]
	c.Secret.Key = base64.StdEncoding.EncodeToString(mac("secret key")[:30])
	return c
}

// sessionCache keeps sessions by their access keys, so that their signing keys stay cached too.
type sessionCache struct {
	mu    sync.RWMutex
	byKey map[string]*Credential
}

// MayBeSession reports whether an access key and a token have the form of a session's.
func MayBeSession(accessKey, token []byte) bool {
	return len(accessKey) == sessionKeyLen && bytes.HasPrefix(accessKey, []byte(sessionPrefix)) && len(token) > 0 && len(token) <= maxToken
}

// FindSession returns the session of an access key, or nil if there is none. keys are all valid keys of
// the MACs. The caller must still check the token and the expiry, with Secret.Admit.
func (s *Set) FindSession(accessKey, token []byte, keys [][]byte) *Credential {
	if !MayBeSession(accessKey, token) {
		return nil
	}
	cache := &s.sessions
	cache.mu.RLock()
	c := cache.byKey[string(accessKey)]
	cache.mu.RUnlock()
	for _, key := range keys {
		if c != nil && bytes.Equal(key, c.Session.key) {
			return c
		}
	}
	for _, key := range keys {
		if c = s.derive(string(token), key); c != nil && hmac.Equal([]byte(c.AccessKey), accessKey) {
			cache.mu.Lock()
			defer cache.mu.Unlock()
			if cache.byKey == nil || len(cache.byKey) >= maxSessions {
				cache.byKey = make(map[string]*Credential)
			}
			cache.byKey[c.AccessKey] = c
			return c
		}
	}
	return nil
}
