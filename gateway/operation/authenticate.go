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
		if c.who = c.find(accessKey, token); c.who == nil {
			tooEarly = credentials.MayBeSession(accessKey, token) && c.Config.Credentials().HasRoles() && c.Metacache.SessionKeys() == nil
			return nil
		}
		return &c.who.Secret
	}, now)
	if refusal == nil {
		c.Prove(c.who.Owner)
		return nil
	}
	if tooEarly {
		return noSessionKeys
	}
	if refusal.Reason == sigv4.Missing && c.ForSite {
		return c.resumeSession()
	}
	if refusal.Reason == sigv4.Mismatch && refusal.Canonical != "" && c.Log.Enabled(c.Client, slog.LevelDebug) {
		c.Log.Debug("signature does not match", "request", c.RequestID(), "access_key", c.who.AccessKey,
			"canonical", sessionToken.ReplaceAllString(refusal.Canonical, "$1(not shown)"), "to_sign", refusal.ToSign)
	}
	c.who = nil
	return refusals[refusal.Reason](refusal, now)
}

// Screen implements transport.Config.Screen. It needs Config.Credentials.
func (s *Service) Screen(c *transport.Request) string {
	var who *credentials.Credential
	if c.ForSite {
		if who = s.sessionOf(c); who != nil {
			return who.Owner
		}
	}
	scope := sigv4.Scope{Service: s.apiOf(c).signingService(), Region: s.Config.SigningRegion}
	if !scope.Plausible(&sigv4.Request{Query: c.Query, Fields: c.Header}, func(accessKey, token []byte) *sigv4.Secret {
		if who = s.find(accessKey, token); who == nil {
			return nil
		}
		return &who.Secret
	}, s.Clock.Now()) {
		return ""
	}
	return who.Owner
}

// refusals maps each reason for refusing a signature to AWS's error.
var refusals = map[sigv4.Reason]func(*sigv4.Refusal, time.Time) *kinesis.Error{
	sigv4.Missing:    func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.MissingAuthenticationToken() },
	sigv4.Double:     func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.DoubleAuthentication() },
	sigv4.Incomplete: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return incomplete(r) },
	sigv4.BadDate:    func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.BadSignatureDate(r.Value) },
	sigv4.BadExpires: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.BadExpires() },
	sigv4.Expired: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureExpired(r.Time, now, r.Life)
	},
	sigv4.NotYetCurrent: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureNotYetCurrent(r.Time, now)
	},
	sigv4.HostNotSigned:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.HostNotSigned() },
	sigv4.TargetNotSigned: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.TargetNotSigned() },
	sigv4.UnknownAlgorithm: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.UnsupportedAlgorithm(r.Value)
	},
	sigv4.BadCredential: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.MalformedCredential(r.Value) },
	sigv4.WrongScope: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.WrongScope(kinesis.ScopeFaults(r.Scope), r.Service, r.Time.Format("20060102T150405Z"))
	},
	sigv4.UnknownKey: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.Mismatch:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.SignatureMismatch() },
	sigv4.BadToken:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.KeyExpired: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.ExpiredToken() },
}

func incomplete(r *sigv4.Refusal) *kinesis.Error {
	if r.Header != "" {
		return kinesis.IncompleteHeader(kinesis.HeaderParts{
			Credential: !r.Lacks.Credential, Signature: !r.Lacks.Signature, SignedHeaders: !r.Lacks.SignedHeaders, Date: !r.Lacks.Date,
		}, r.Header)
	}
	lacks := map[string]bool{
		"X-Amz-Algorithm": r.Lacks.Algorithm, "X-Amz-Credential": r.Lacks.Credential, "X-Amz-Signature": r.Lacks.Signature,
		"X-Amz-SignedHeaders": r.Lacks.SignedHeaders, "X-Amz-Date": r.Lacks.Date,
	}
	return kinesis.IncompleteQuery(func(name string) bool { return !lacks[name] })
}

// asXML formats an error for a request with an unknown content type.
func asXML(e *kinesis.Error) transport.Reply {
	text := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(e.Message)
	return transport.Reply{Status: http.StatusForbidden, Body: []byte("<" + e.Code + ">\n  <Message>" + text + "</Message>\n</" + e.Code + ">\n")}
}
