package console

import (
	"net/http"
	"net/url"
	"strings"

	"shardstream/gateway/access/authn"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// This file signs users in to the console and out of it, and refuses the requests of other sites' pages.

// securityFields are part of every answer.
var securityFields = []transport.Field{
	{Name: "Content-Security-Policy", Value: "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
	{Name: "Cross-Origin-Resource-Policy", Value: "same-origin"},
	{Name: "Referrer-Policy", Value: "same-origin"},
	{Name: "X-Content-Type-Options", Value: "nosniff"},
}

type sessionAnswer struct {
	AccessKey    string `json:"accessKey"` // "" without authentication
	User         string `json:"user"`
	Account      string `json:"account"` // of the cluster
	Region       string `json:"region"`
	Version      string `json:"version"`
	Unrestricted bool   `json:"unrestricted"`
	ClusterID    string `json:"clusterId"`
	NowMs        int64  `json:"nowMs"` // cluster time
}

func (s *Console) getSession(c *operation.Call, _ Request) (any, *kinesis.Error) {
	cluster := c.Metacache.Load().Cluster
	key, user, _ := c.Caller(cluster.GetAccountId())
	return sessionAnswer{
		AccessKey: key, User: user, Account: cluster.GetAccountId(), Region: c.Region(), Version: c.Config.Version,
		Unrestricted: c.IsUnrestricted(), ClusterID: cluster.GetId(), NowMs: c.Clock.NowMs(),
	}, nil
}

func signIn(c *operation.Call, r Request) (any, *kinesis.Error) {
	var in struct {
		ProofHash string `json:"proofHash"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	value, failure := c.StartSession(in.ProofHash)
	if failure != nil {
		return nil, failure
	}
	*r.fields = append(*r.fields, sessionCookie(c, value, int(authn.SessionLife.Seconds())))
	return nil, nil
}

func signOut(c *operation.Call, r Request) (any, *kinesis.Error) {
	*r.fields = append(*r.fields, sessionCookie(c, "", -1))
	return nil, nil
}

func sessionCookie(c *operation.Call, value string, maxAge int) transport.Field {
	cookie := http.Cookie{
		Name: authn.CookieName(c.Host()), Value: value, Path: apiPath, MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		// The origin has the browser's scheme, even if a proxy ends TLS.
		Secure: !strings.HasPrefix(c.Header.Get("Origin"), "http://"),
	}
	return transport.Field{Name: "Set-Cookie", Value: cookie.String()}
}

// askForKey answers a caller who is not authenticated. The sign-in page needs the region.
func (s *Console) askForKey(failure *kinesis.Error) transport.Reply {
	reply := errorReply(failure)
	reply.Status = http.StatusUnauthorized
	reply.Fields = []transport.Field{{Name: "WWW-Authenticate", Value: `AWS4-HMAC-SHA256 region="` + s.service.ConsoleRegion() + `"`}}
	return reply
}

// refuseOtherSites refuses a call that a web page of another origin may have caused.
func (s *Console) refuseOtherSites(r *transport.Request) *kinesis.Error {
	// The check lets every GET pass, so present each call as a POST.
	asPost := &http.Request{Method: http.MethodPost, Host: r.Host(), URL: &url.URL{}, Header: http.Header{
		"Origin": {r.Header.Get("Origin")}, "Sec-Fetch-Site": {r.Header.Get("Sec-Fetch-Site")},
	}}
	if new(http.CrossOriginProtection).Check(asPost) != nil {
		return refuse(http.StatusForbidden, kinesis.CodeAccessDenied, "Web pages of other origins cannot call the console's API.")
	}
	// An attacker can point a domain at this address (DNS rebinding), but gets no session that way.
	host := strings.ToLower((&url.URL{Host: r.Host()}).Hostname())
	if s.service.Config.Credentials == nil && !transport.IsOwnHost(host, s.service.Config.ConsoleHosts) {
		return refuse(http.StatusForbidden, kinesis.CodeAccessDenied,
			"Without authentication, the console is not served at this domain name. Use the IP address, or start the gateway with --console-host %.253s.", host)
	}
	return nil
}
