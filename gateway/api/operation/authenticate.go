package operation

import (
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
)

// sessionToken matches a session's or an issuer's token in a canonical request's headers or
// query, so that logs can omit it.
var sessionToken = regexp.MustCompile(`(?im)(^x-amz-security-token:|[&\n](?:x-amz-security-token|WebIdentityToken)=)[^&\n]*`)

// authenticate verifies the request's signature and sets c.who. Without
// Config.Credentials it accepts every request.
func (c *Call) authenticate() *kinesis.Error {
	if c.Config.Credentials == nil || c.unsigned {
		return nil
	}
	now, tooEarly := c.Clock.Now(), false
	scope := sigv4.Scope{Service: c.api.signingService(), Region: c.Config.SigningRegion}
	r := sigv4.Request{Method: c.Method, Path: c.Path, Query: c.Query, Fields: c.Header, Body: c.Body, BodyHash: c.DroppedHash}
	refusal := scope.Verify(&r, func(accessKey, token []byte) *sigv4.Secret {
		c.who = c.find(accessKey, token)
		if c.who == nil {
			// The credentials may be valid, but the gateway can't verify a session before it has the session keys.
			tooEarly = credentials.MayBeSession(accessKey, token) && c.Config.Credentials().HasRoles() && c.Metacache.SessionKeys() == nil
			return nil
		}
		return &c.who.Secret
	}, now)
	if refusal == nil {
		c.MarkAuthenticated(c.who.Owner)
		return nil
	}
	if tooEarly {
		return NoSessionKeys
	}
	if refusal.Code == kinesis.CodeMissingAuthenticationToken && c.ForSite {
		return c.resumeSession()
	}
	if r.Canonical != "" && c.Log.Enabled(c.Client, slog.LevelDebug) {
		c.Log.Debug("signature does not match", "request", c.RequestID(), "access_key", c.who.AccessKey,
			"canonical", sessionToken.ReplaceAllString(r.Canonical, "$1(not shown)"), "to_sign", r.ToSign)
	}
	c.who = nil
	return refusal
}

// NoSessionKeys is the error for temporary credentials before a broker has sent their keys. SDKs retry it.
var NoSessionKeys = unavailable("The gateway has not yet received the keys for temporary credentials from a broker.")

// find returns the credential of an access key of the file or of a role's session, or nil.
func (s *Service) find(accessKey, token []byte) *credentials.Credential {
	set := s.Config.Credentials()
	if who := set.Find(accessKey); who != nil {
		return who
	}
	return set.FindSession(accessKey, token, s.Metacache.SessionKeys())
}

// Credential returns the caller's access key or session. It returns nil if the call is not authenticated.
func (c *Call) Credential() *credentials.Credential { return c.who }

// longestPoll is the largest WaitTimeSeconds. A call may outlast its session by this time, because an SDK
// renews credentials only between calls.
const longestPoll = 20 * time.Second

// currentCredential returns the caller's entry in the current credentials file, or an error if it is not valid any more.
func (c *Call) currentCredential() (*credentials.Credential, *kinesis.Error) {
	who := c.find([]byte(c.who.AccessKey), []byte(c.who.Secret.Token))
	if who == nil || who.Secret.Key != c.who.Secret.Key {
		return nil, kinesis.UnrecognizedClient()
	}
	admitted := c.Clock.Now()
	if who.Session != nil {
		admitted = admitted.Add(-longestPoll)
	}
	if refusal := who.Secret.Admit([]byte(c.who.Secret.Token), admitted); refusal != nil {
		return nil, refusal
	}
	return who, nil
}

// Screen implements transport.Config.Screen. It returns the owner of the credentials in a request's header if they pass the
// checks that need no body, and otherwise "". It needs Config.Credentials.
func (s *Service) Screen(c *transport.Request) string {
	var who *credentials.Credential
	if c.ForSite {
		who = s.sessionOf(c)
		if who != nil {
			return who.Owner
		}
	}
	scope := sigv4.Scope{Service: s.apiOf(c).signingService(), Region: s.Config.SigningRegion}
	if !scope.Plausible(&sigv4.Request{Query: c.Query, Fields: c.Header}, func(accessKey, token []byte) *sigv4.Secret {
		who = s.find(accessKey, token)
		if who == nil {
			return nil
		}
		return &who.Secret
	}, s.Clock.Now()) {
		return ""
	}
	return who.Owner
}

// asXML formats an error for a request with an unknown content type.
func asXML(e *kinesis.Error) transport.Reply {
	text := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(e.Message)
	return transport.Reply{Status: http.StatusForbidden, Body: []byte("<" + e.Code + ">\n  <Message>" + text + "</Message>\n</" + e.Code + ">\n")}
}
