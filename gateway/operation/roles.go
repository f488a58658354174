package operation

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/issuer"
	"shardstream/gateway/kinesis"
)

// find returns the credential of an access key of the file or of a role's session, or nil.
func (s *Service) find(accessKey, token []byte) *credentials.Credential {
	set := s.Config.Credentials()
	if who := set.Find(accessKey); who != nil {
		return who
	}
	return set.FindSession(accessKey, token, s.Metacache.SessionKeys())
}

// noSessionKeys is an error that SDKs retry.
var noSessionKeys = unavailable("Temporary credentials need a broker of version 1.0.0 or later, and the gateway has not reached one yet.")

// Assumption is a request for a session of a role.
type Assumption struct {
	Account, Role string
	Name          string        // of the session
	Life          time.Duration // 0 means the default
	Token         string        // of a web identity; if it is "", the caller's access key assumes the role
}

// Assume returns the credentials of a new session, and the identity in the token. Without authentication,
// the gateway accepts every key. So Assume then checks nothing, and returns a random key.
func (c *Call) Assume(a Assumption) (session *credentials.Credential, id issuer.Identity, failure *kinesis.Error) {
	c.AuditResources("role", []string{a.Role})
	m, failure := c.Cached()
	if failure != nil {
		return nil, id, failure
	}
	n := credentials.Session{Role: a.Role, Name: a.Name, Issued: c.Clock.Now()}
	if c.Config.Credentials == nil {
		n.Expires = n.Issued.Add(max(a.Life, time.Hour))
		session = &credentials.Credential{AccessKey: "ASIA" + rand.Text()[:16], Session: &n}
		session.Secret.Key, session.Secret.Token = rand.Text(), rand.Text()
		return session, id, nil
	}
	set, keys := c.Config.Credentials(), c.Metacache.SessionKeys()
	if len(keys) == 0 {
		return nil, id, noSessionKeys
	}
	var denial string
	if a.Token != "" {
		id, failure = c.Issuers.Verify(c.Context(), a.Token, set.IssuersOf(a.Role)...)
		if c.subject = id.Subject; failure != nil {
			return nil, id, failure
		}
		n.Issuer, n.Subject, n.Audience, n.Claims = id.Issuer.URL, id.Subject, id.Audience, id.Claims
		denial = fmt.Sprintf("Not authorized to perform sts:AssumeRoleWithWebIdentity: account %s has no role %s for the subject %q of this issuer.", a.Account, a.Role, id.Subject)
		denial += " A role can also require claims, and email counts only with email_verified."
	} else {
		user, _ := c.who.Principal(m.Cluster.AccountId)
		n.Subject = c.who.AccessKey // no role lists the key of a session
		denial = fmt.Sprintf("User: %s is not authorized to perform: sts:AssumeRole on resource: arn:aws:iam::%s:role/%s. "+
			"A role must list the access key in its keys, so temporary credentials can't assume a role.", user, a.Account, a.Role)
	}
	trusted := c.decide(c.Op, m, mention{Address: Address{Account: a.Account}, session: &n}).allows()
	session, err := set.Assume(n, a.Life, keys[0])
	switch {
	case !trusted || errors.Is(err, credentials.ErrNotTrusted): // the file may have just changed
		return nil, id, &kinesis.Error{Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied, Message: denial}
	case err != nil:
		return nil, id, kinesis.Validation("The requested DurationSeconds exceeds the MaxSessionDuration set for this role.")
	}
	if c.who == nil {
		c.who = session // for the quota and the audit log; the connection stays unproven
		if failure := c.chargeRequest(); failure != nil {
			return nil, id, failure
		}
	}
	c.issued = session
	return session, id, nil
}

// RoleSession returns the caller's session, or nil if the caller has not assumed a role.
func (c *Call) RoleSession() *credentials.Session {
	if c.who == nil {
		return nil
	}
	return c.who.Session
}
