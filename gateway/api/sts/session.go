package sts

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/issuer"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
)

// assumption is a request for a session of a role.
type assumption struct {
	Account, Role string
	Name          string        // of the session
	Life          time.Duration // 0 means the default
	Token         string        // of a web identity; if it is "", the caller's access key assumes the role
}

// startSession returns the credentials of a new session, and the identity in the token.
func startSession(c *operation.Call, a assumption) (*credentials.Credential, issuer.Identity, *kinesis.Error) {
	var id issuer.Identity
	c.AuditResources("role", []string{a.Role})
	m, failure := c.Cached()
	if failure != nil {
		return nil, id, failure
	}
	wanted := credentials.Session{Role: a.Role, Name: a.Name, Issued: c.Clock.Now()}
	if c.Config.Credentials == nil {
		return randomSession(wanted, a.Life), id, nil
	}
	set, keys := c.Config.Credentials(), c.Metacache.SessionKeys()
	if len(keys) == 0 {
		return nil, id, operation.NoSessionKeys
	}

	var denial string
	if a.Token != "" {
		id, failure = c.Issuers.Verify(c.Context(), a.Token, set.IssuersOf(a.Role)...)
		c.AuditSubject(id.Subject)
		if failure != nil {
			return nil, id, failure
		}
		wanted.Issuer, wanted.Subject = id.Issuer.URL, id.Subject
		wanted.Audience, wanted.Claims = id.Audience, id.Claims
		denial = fmt.Sprintf("Not authorized to perform sts:AssumeRoleWithWebIdentity: account %s has no role %s for the subject %q of this issuer."+
			" A role can also require claims, and email counts only with email_verified.", a.Account, a.Role, id.Subject)
	} else {
		user, _ := c.Credential().Principal(m.Cluster.AccountId)
		wanted.Subject = c.Credential().AccessKey // no role lists a temporary key, so a session can't assume a role
		denial = fmt.Sprintf("User: %s is not authorized to perform: sts:AssumeRole on resource: arn:aws:iam::%s:role/%s. "+
			"A role must list the access key in its keys, so temporary credentials can't assume a role.", user, a.Account, a.Role)
	}

	trusted := c.Allows(c.Op, permission.ResourceRef{Stream: address.Stream{Account: a.Account}, Session: &wanted}, m)
	session, err := set.Assume(wanted, a.Life, keys[0])
	switch {
	case !trusted || errors.Is(err, credentials.ErrNotTrusted): // the file may have just changed
		return nil, id, &kinesis.Error{Status: http.StatusForbidden, Code: kinesis.CodeAccessDenied, Message: denial}
	case err != nil:
		return nil, id, kinesis.Validation("The requested DurationSeconds exceeds the MaxSessionDuration set for this role.")
	}
	if failure := c.NoteIssued(session); failure != nil {
		return nil, id, failure
	}
	return session, id, nil
}

// randomSession returns credentials for a gateway without authentication, which accepts every key.
func randomSession(wanted credentials.Session, life time.Duration) *credentials.Credential {
	wanted.Expires = wanted.Issued.Add(max(life, time.Hour))
	session := &credentials.Credential{AccessKey: "ASIA" + rand.Text()[:16], Session: &wanted}
	session.Secret.Key, session.Secret.Token = rand.Text(), rand.Text()
	return session
}
