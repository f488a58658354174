package credentials

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/access/issuer"
)

// Gateways store no sessions. A session's token describes the session in plain text. Its access key and
// its secret are MACs of the token and of what the role trusts: one issuer and one audience, or the secret
// of the access key that has assumed the role. So a gateway computes them again, from the current file.
// The brokers provide the keys of the MACs.
//
// If the role tests claims, the token begins with a line of JSON that has the matching values.

const (
	defaultSession = time.Hour
	// MaxSession is the longest life of a session, as on AWS.
	MaxSession = 12 * time.Hour
	// grace is how long a session works after its expiry. Some SDKs use credentials until the last moment.
	grace = 5 * time.Second

	sessionPrefix = "ASIA"
	sessionKeyLen = 20
	// tokenFormat has a version, the role, the session's name, the times of issue and expiry in Unix ms, whether an issuer's
	// token has assumed the role, and the subject.
	tokenFormat = "1 %s %s %d %d %t %q"
	maxToken    = 4096
	// maxSessions is the size at which the cache of sessions empties itself.
	maxSessions = 20_000
)

// Session is a use of a role.
type Session struct {
	Role    string
	Name    string // the caller's choice
	Issuer  string // the issuer's URL; "" if an access key has assumed the role
	Subject string // the token's subject, or that access key

	Audience string        // of the issuer's token; for Assume, "" means the issuer's first audience
	Claims   issuer.Claims // of the issuer's token; only for Assume

	Issued, Expires time.Time

	key []byte // of the MACs
}

// These are the errors of Assume.
var (
	ErrNotTrusted = errors.New("the role does not exist, or does not list the caller")
	ErrTooLong    = errors.New("the session is longer than the role allows")
)

// Assume returns the credentials of a new session, which lasts for life, but at most for the role's max-session. A life of 0
// means the default. key is the current key of the MACs.
func (s *Set) Assume(n Session, life time.Duration, key []byte) (*Credential, error) {
	r := s.roles[n.Role]
	if r == nil {
		return nil, ErrNotTrusted
	}
	n.Expires = n.Issued.Add(min(cmp.Or(life, defaultSession), r.maxSession))
	var plain []byte
	if n.Issuer != "" && r.claims != nil {
		plain, _ = json.Marshal(r.matching(n.Claims)) // strings always encode
		plain = append(plain, '\n')
	}
	token := base64.RawURLEncoding.EncodeToString(
		fmt.Appendf(plain, tokenFormat, n.Role, n.Name, n.Issued.UnixMilli(), n.Expires.UnixMilli(), n.Issuer != "", n.Subject))
	c := s.derive(token, key, func(c *Credential) bool {
		return c.Session.Issuer == n.Issuer && (n.Audience == "" || c.Session.Audience == n.Audience)
	})
	switch {
	case c == nil || len(token) > maxToken:
		return nil, ErrNotTrusted
	// Every role of AWS allows an hour, so SDKs ask for that by default. Such a request is shortened instead of refused.
	case life > max(r.maxSession, defaultSession):
		return nil, ErrTooLong
	}
	return c, nil
}

// derive returns the credentials that belong to a token, or nil if its role does not trust its caller.
// A token names neither its issuer nor its audience, so derive tries each pair until wanted accepts the result.
func (s *Set) derive(token string, key []byte, wanted func(*Credential) bool) *Credential {
	plain, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		return nil
	}
	text := string(plain)
	var claims claimLists
	if first, rest, ok := strings.Cut(text, "\n"); ok {
		text = rest
		if json.Unmarshal([]byte(first), &claims) != nil {
			return nil
		}
	}
	n := &Session{key: key}
	var issued, expires int64
	var byIssuer bool
	_, err = fmt.Sscanf(text, tokenFormat, &n.Role, &n.Name, &issued, &expires, &byIssuer, &n.Subject)
	r := s.roles[n.Role]
	if err != nil || r == nil {
		return nil
	}
	// A lowered max-session also shortens the existing sessions.
	n.Issued, n.Expires = time.UnixMilli(issued), time.UnixMilli(min(expires, issued+r.maxSession.Milliseconds()))
	c := &Credential{Session: n, rights: r.rights}
	c.Secret.Token, c.Secret.Expires = token, n.Expires.Add(grace)

	switch source := s.byKey[n.Subject]; {
	case byIssuer && r.admits(n.Subject, claims):
		for _, from := range r.issuers {
			for _, audience := range from.Audiences {
				n.Issuer, n.Audience = from.URL, audience
				c.setKeys(from.URL, audience)
				if wanted(c) {
					return c
				}
			}
		}
	case !byIssuer && source != nil && slices.Contains(r.keys, n.Subject):
		// A session does not outlive the access key that has assumed the role, not even by grace.
		if end := source.Secret.Expires; !end.IsZero() && end.Before(c.Secret.Expires) {
			n.Expires, c.Secret.Expires = end.Add(-grace), end
		}
		c.setKeys(source.Secret.Key, source.Secret.Token)
		if wanted(c) {
			return c
		}
	}
	return nil
}

// setKeys sets a session's access key and secret. Both depend on trust, so a change of the issuer, the audience or the assuming
// key's secret revokes the session. They have AWS's lengths: 20 and 40 characters.
func (c *Credential) setKeys(trust ...string) {
	mac := func(purpose string) []byte {
		h := hmac.New(sha256.New, c.Session.key)
		fmt.Fprintf(h, "%s %q %q", purpose, trust, c.Secret.Token)
		return h.Sum(nil)
	}
	c.AccessKey = (sessionPrefix + base32.StdEncoding.EncodeToString(mac("access key")))[:sessionKeyLen]
	c.Secret.Key = base64.StdEncoding.EncodeToString(mac("secret key")[:30])
}

// sessionCache keeps sessions by their access keys, so that their signing keys stay cached too.
type sessionCache struct {
	mu    sync.RWMutex
	byKey map[string]*Credential
}

// DropExpiredSessions frees the memory of expired sessions. FindSession derives them again if a client still uses them.
func (s *Set) DropExpiredSessions(now time.Time) {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	maps.DeleteFunc(s.sessions.byKey, func(_ string, c *Credential) bool { return now.After(c.Secret.Expires) })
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
		c = s.derive(string(token), key, func(c *Credential) bool { return hmac.Equal([]byte(c.AccessKey), accessKey) })
		if c != nil {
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
