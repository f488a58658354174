package authn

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
	// ProofHeader is the header that carries the proof.
	ProofHeader = "X-Console-Proof"
)

// CookieName returns the name of the cookie for a request's Host. It includes the port, so that the consoles of one host do
// not replace each other's cookies.
func CookieName(host string) string {
	_, port, _ := net.SplitHostPort(host)
	return "shardstream-session" + port
}

// CookieValue returns the cookie of a session that ends at expiry, in Unix ms. proofHash is a SHA-256 in hexadecimal.
//
// tokenKey is a key from the cluster's metadata, and ties the session to one cluster. It can't be the MAC's key, because every
// holder of a cluster certificate can read it, and could then forge cookies. The MAC's key is the access key's secret.
func CookieValue(who *credentials.Credential, tokenKey []byte, expiry int64, proofHash string) string {
	mac := hmac.New(sha256.New, []byte(who.Secret.Key))
	fmt.Fprintf(mac, "console session %x %q %q %d %q", tokenKey, who.AccessKey, who.Secret.Token, expiry, proofHash)
	value := fmt.Sprintf("%s:%d:%x", who.AccessKey, expiry, mac.Sum(nil))
	if who.Session != nil {
		value += ":" + who.Secret.Token
	}
	return value
}

// Cookie is a session's cookie as a browser has sent it. Nothing in it is verified.
type Cookie struct {
	AccessKey, Token string
	expiry           int64
	value            string
}

// FindCookie returns the session's cookie in a Cookie header, and whether there is a well-formed one.
func FindCookie(header, host string) (Cookie, bool) {
	sent, err := (&http.Request{Header: http.Header{"Cookie": {header}}}).Cookie(CookieName(host))
	if err != nil {
		return Cookie{}, false
	}
	accessKey, rest, _ := strings.Cut(sent.Value, ":")
	ms, rest, _ := strings.Cut(rest, ":")
	_, token, _ := strings.Cut(rest, ":")
	expiry, err := strconv.ParseInt(ms, 10, 64)
	return Cookie{AccessKey: accessKey, Token: token, expiry: expiry, value: sent.Value}, err == nil
}

// Proves reports whether the cookie and the proof belong to a session of who that has not expired.
func (c Cookie) Proves(who *credentials.Credential, tokenKey []byte, proof string, now time.Time) bool {
	if !now.Before(time.UnixMilli(c.expiry)) || who.Secret.Admit([]byte(who.Secret.Token), now) != nil {
		return false
	}
	proofHash := fmt.Sprintf("%x", sha256.Sum256([]byte(proof)))
	return hmac.Equal([]byte(c.value), []byte(CookieValue(who, tokenKey, c.expiry, proofHash)))
}
