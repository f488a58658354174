package operation

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// A session replaces the signature in a browser's calls of the console. Gateways store nothing about
// sessions. A call needs both of a session's parts:
//
//   - The cookie, ACCESS-KEY:EXPIRY:MAC, which the page's scripts cannot read. For temporary credentials
//     of a role, :TOKEN follows.
//   - The proof, a random text that the page stores and sends in a header. Browsers send a cookie to
//     all ports of a host, but keep the storage of each port apart.
//
// A sign-in contains only the proof's hash, so a replay at another gateway gets a useless cookie.

const (
	// SessionLife is the time from a sign-in to the end of its session.
	SessionLife = 12 * time.Hour
	proofHeader = "X-Console-Proof"
)

var notSignedIn = &kinesis.Error{
	Status: http.StatusUnauthorized, Code: "NotSignedIn", Message: "Sign in, or sign the request with an access key.",
}

// SessionCookie returns the cookie's name. It includes the port, so that the consoles of one host do
// not replace each other's cookies.
func SessionCookie(r *transport.Request) string {
	_, port, _ := net.SplitHostPort(r.Host())
	return "shardstream-session" + port
}

// StartSession returns the value of a cookie for the caller. proofHash is a SHA-256 in hexadecimal.
// A session cannot start another session, because it would then never expire.
func (c *Call) StartSession(proofHash string) (string, *kinesis.Error) {
	if c.who == nil || c.inSession || !c.isUnique(sigv4.UnverifiedOf(c.Query, c.Header)) {
		return "", kinesis.InvalidArgument("A sign-in needs --auth sigv4, and a signature that covers Amz-Sdk-Invocation-Id and Amz-Sdk-Request.")
	}
	m, failure := c.Cached()
	if failure != nil {
		return "", failure
	}
	return sessionValue(c.who, m.Cluster.TokenKey, c.Clock.NowMs()+SessionLife.Milliseconds(), proofHash), nil
}

// sessionValue uses the access key's secret as the MAC's key, because every holder of a certificate
// can read tokenKey. tokenKey ties the session to one cluster.
func sessionValue(who *credentials.Credential, tokenKey []byte, expiry int64, proofHash string) string {
	mac := hmac.New(sha256.New, []byte(who.Secret.Key))
	fmt.Fprintf(mac, "console session %x %q %q %d %q", tokenKey, who.AccessKey, who.Secret.Token, expiry, proofHash)
	value := fmt.Sprintf("%s:%d:%x", who.AccessKey, expiry, mac.Sum(nil))
	if who.Session != nil {
		value += ":" + who.Secret.Token
	}
	return value
}

// sessionOf returns the access key of a request's session, or nil if it has no valid session.
func (s *Service) sessionOf(r *transport.Request) *credentials.Credential {
	cookie, err := (&http.Request{Header: http.Header{"Cookie": {r.Header.Get("Cookie")}}}).Cookie(SessionCookie(r))
	if err != nil {
		return nil
	}
	accessKey, rest, _ := strings.Cut(cookie.Value, ":")
	ms, rest, _ := strings.Cut(rest, ":")
	_, token, _ := strings.Cut(rest, ":")
	expiry, err := strconv.ParseInt(ms, 10, 64)
	who, now := s.find([]byte(accessKey), []byte(token)), s.Clock.Now()
	if err != nil || who == nil || s.Clock.NowMs() >= expiry || who.Secret.Admit([]byte(who.Secret.Token), now) != nil {
		return nil
	}
	proofHash := fmt.Sprintf("%x", sha256.Sum256([]byte(r.Header.Get(proofHeader))))
	if !hmac.Equal([]byte(cookie.Value), []byte(sessionValue(who, s.Metacache.Load().Cluster.GetTokenKey(), expiry, proofHash))) {
		return nil
	}
	return who
}

// resumeSession authenticates a call of the console that has no signature.
func (c *Call) resumeSession() *kinesis.Error {
	if c.Metacache.Load().Cluster == nil {
		return unavailable("The gateway has not reached a broker yet.") // the page must keep its session
	}
	if c.who = c.sessionOf(c.Request); c.who == nil {
		return notSignedIn
	}
	c.inSession = true
	c.Prove(c.who.Owner)
	return nil
}
