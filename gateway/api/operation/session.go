package operation

import (
	"net/http"

	"shardstream/gateway/access/authn"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

var notSignedIn = &kinesis.Error{
	Status: http.StatusUnauthorized, Code: "NotSignedIn", Message: "Sign in, or sign the request with an access key.",
}

// StartSession returns the value of the cookie for a session of the console. proofHash is a SHA-256 in hexadecimal.
// A session cannot start another session, because it would then never expire.
func (c *Call) StartSession(proofHash string) (string, *kinesis.Error) {
	if c.who == nil || c.inSession || !c.isUnique(sigv4.UnverifiedOf(c.Query, c.Header)) {
		return "", kinesis.InvalidArgument("A sign-in needs --auth sigv4, and a signature that covers Amz-Sdk-Invocation-Id and Amz-Sdk-Request.")
	}
	m, failure := c.Cached()
	if failure != nil {
		return "", failure
	}
	return authn.CookieValue(c.who, m.Cluster.TokenKey, c.Clock.NowMs()+authn.SessionLife.Milliseconds(), proofHash), nil
}

// sessionOf returns the access key of a request's session, or nil if it has no valid session.
func (s *Service) sessionOf(r *transport.Request) *credentials.Credential {
	cookie, found := authn.FindCookie(r.Header.Get("Cookie"), r.Host())
	if !found {
		return nil
	}
	who := s.find([]byte(cookie.AccessKey), []byte(cookie.Token))
	tokenKey := s.Metacache.Load().Cluster.GetTokenKey()
	if who == nil || !cookie.Proves(who, tokenKey, r.Header.Get(authn.ProofHeader), s.Clock.Now()) {
		return nil
	}
	return who
}

// resumeSession authenticates a call of the console that has no signature.
func (c *Call) resumeSession() *kinesis.Error {
	if c.Metacache.Load().Cluster == nil {
		return unavailable("The gateway has not reached a broker yet.") // the page must keep its session
	}
	c.who = c.sessionOf(c.Request)
	if c.who == nil {
		return notSignedIn
	}
	c.inSession = true
	c.MarkAuthenticated(c.who.Owner)
	return nil
}
