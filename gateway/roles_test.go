package gateway

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/idp"
)

const (
	roleARNs = "arn:aws:iam::" + testAccount + ":role/"
	shopApp  = "system:serviceaccount:shop:app"

	roleFile = `
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: FLINK, secret-key: s, actions: []}
tenants: [{name: shop, streams: [orders], quotas: {requests-per-second: 1000}}]
issuers:
  - {url: "ISSUER", audience: shardstream}
  - {url: "OTHER", audience: shardstream}
identities:
  - {role: writer, issuer: "ISSUER", subjects: ["system:serviceaccount:shop:*"], keys: [FLINK], max-session: 2h, tenant: shop}
`
)

// roleEnv is a gateway that trusts two issuers, and has the stream orders.
type roleEnv struct {
	*env
	issuer, other *idp.Issuer
	file          atomic.Pointer[credentials.Set]
	audit         logText
}

func newRoleEnv(t *testing.T) *roleEnv {
	r := &roleEnv{issuer: idp.Start(t), other: idp.Start(t)}
	r.file.Store(new(credentials.Set))
	r.env = newEnv(t, func(c *Config, b *fakeBroker) {
		c.Credentials, c.Audit, b.sessionKeys = r.file.Load, audit.Writer(&r.audit), [][]byte{[]byte("first")}
	}).as("ADMIN")
	r.edit()
	r.broker.editStream(r.create("orders", 1), func(s *pb.Stream) {
		s.Consumers = []*pb.Consumer{{Name: "one", CreatedMs: 1795507200_000, Status: pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE}}
	})
	return r
}

// edit puts roleFile into use, with pairs of old and new text replaced.
func (r *roleEnv) edit(pairs ...string) {
	r.t.Helper()
	text := strings.NewReplacer("ISSUER", r.issuer.URL, "OTHER", r.other.URL).Replace(strings.NewReplacer(pairs...).Replace(roleFile))
	set, err := r.file.Load().Next([]byte(text + "\n...\n")) // the marker confirms removed fields
	must(r.t, err)
	r.file.Store(set)
}

// fresh returns the claims of a token that is valid for ten minutes of the cluster's time.
func (r *roleEnv) fresh() idp.Claims {
	return idp.Claims{"exp": r.clock.now().Add(10 * time.Minute).Unix()}
}

type stsAnswer struct {
	status int
	raw    string
	Error  struct{ Code, Message string }
	Result struct {
		Credentials struct {
			AccessKeyID                   string `xml:"AccessKeyId"`
			SecretAccessKey, SessionToken string
			Expiration                    time.Time
		}
	} `xml:",any"`
	ResponseMetadata struct{}
}

// sts calls STS. Without a key, the call is unsigned. pairs has the names and values of further parameters.
func (e *env) sts(key signing, action string, pairs ...string) (a stsAnswer) {
	e.t.Helper()
	form := url.Values{"Action": {action}, "Version": {"2011-06-15"}, "RoleArn": {roleARNs + "writer"}, "RoleSessionName": {"pod-1"}}
	for pair := range slices.Chunk(pairs, 2) {
		form.Set(pair[0], pair[1])
	}
	o := *e
	o.sign = func(r *http.Request) {
		if key.service, key.region, key.at = "sts", "eu-west-1", e.clock.now(); key.access != "" {
			e.signWith(r, key)
		}
	}
	got := o.do(e.request("", "application/x-www-form-urlencoded; charset=utf-8", []byte(form.Encode())))
	if a.status, a.raw = got.status, string(got.raw); xml.Unmarshal(got.raw, &a) != nil {
		e.t.Fatalf("%d %s", a.status, a.raw)
	}
	return a
}

func (e *env) exchange(token string, pairs ...string) stsAnswer {
	e.t.Helper()
	return e.sts(signing{}, "AssumeRoleWithWebIdentity", append([]string{"WebIdentityToken", token}, pairs...)...)
}

func (a stsAnswer) key() signing {
	c := a.Result.Credentials
	return signing{access: c.AccessKeyID, secret: c.SecretAccessKey, token: c.SessionToken}
}

// using returns a copy of e that signs with these credentials.
func (e *env) using(key signing) *env {
	e.t.Helper()
	if key.access == "" {
		e.t.Fatal("there are no credentials")
	}
	o := *e
	o.sign = func(r *http.Request) {
		key.service, key.region, key.at = "kinesis", "eu-west-1", e.clock.now()
		e.signWith(r, key)
	}
	return &o
}

// tryPut returns the error code of a put, or "ok".
func (e *env) tryPut(stream string) string {
	e.t.Helper()
	code, _ := e.call("PutRecord", m{"StreamName": stream, "PartitionKey": "k", "Data": []byte("x")}).body["__type"].(string)
	return cmp.Or(code, "ok")
}

func (r *roleEnv) pod() signing {
	r.t.Helper()
	return r.exchange(r.issuer.Token(shopApp, r.fresh())).key()
}

var flink = signing{access: "FLINK", secret: "s"}

// auditLines stops the gateway, and returns the lines that name an operation.
func (r *roleEnv) auditLines(operation string) (lines []audit.Line) {
	must(r.t, r.g.Shutdown(r.t.Context()))
	for text := range strings.Lines(r.audit.String()) {
		var l audit.Line
		if json.Unmarshal([]byte(text), &l) == nil && l.Operation == operation && l.Event != audit.KeyUsed {
			lines = append(lines, l)
		}
	}
	return lines
}

func TestWebIdentity(t *testing.T) {
	r := newRoleEnv(t)
	r.create("other", 1)
	a := r.exchange("\ufeff" + r.issuer.Token(shopApp, r.fresh()) + "\r\n")
	const arn = "arn:aws:sts::" + testAccount + ":assumed-role/writer/pod-1"
	for _, want := range []string{"<Arn>" + arn + "<", "<Expiration>2026-11-24T09:00:00Z<", "Token>" + shopApp + "<", "<Audience>shardstream<", "<Provider>" + r.issuer.URL} {
		if !strings.Contains(a.raw, want) {
			t.Errorf("want %s in %s", want, a.raw)
		}
	}
	pod := r.using(a.key())
	if own, other := pod.tryPut("orders"), pod.tryPut("other"); own != "ok" || other != kinesis.CodeAccessDenied {
		t.Errorf("the role's stream: %s; another stream: %s", own, other)
	}
	if who := r.sts(a.key(), "GetCallerIdentity").raw; !strings.Contains(who, "<Arn>"+arn+"</Arn><UserId>AROA") || !strings.Contains(who, ":pod-1</UserId>") {
		t.Errorf("GetCallerIdentity: %s", who)
	}
	r.broker.editStream(r.broker.streamID("other"), func(s *pb.Stream) {
		s.Policy = `{"Statement":{"Effect":"Allow","Principal":{"AWS":"` + roleARNs + `writer"},"Action":"kinesis:PutRecord","Resource":"*"}}`
	})
	if got := pod.tryPut("other"); got != "ok" {
		t.Errorf("with an Allow for the role: %s", got)
	}

	r.edit("requests-per-second: 1000", "requests-per-second: 2")
	r.clock.advance(time.Minute)
	second := r.using(r.pod())
	got := []string{second.tryPut("orders"), pod.tryPut("orders"), r.exchange(r.issuer.Token(shopApp, r.fresh())).Error.Code}
	if !slices.Equal(got, []string{"ok", kinesis.CodeProvisionedThroughputExceeded, "ThrottlingException"}) {
		t.Errorf("sessions must share their tenant's rate: %s", got)
	}
	start, refused := r.auditLines("sts:AssumeRoleWithWebIdentity")[0], r.auditLines("PutRecord")[0]
	for _, l := range []audit.Line{start, refused} {
		if l.Key != a.key().access || l.User != arn || l.Subject != shopApp || !*l.Proven {
			t.Errorf("audit line %+v", l)
		}
	}
	if text := r.audit.String(); start.Event != audit.Control || start.Issued != a.key().access || start.Resource != "role/writer" || strings.Contains(text, a.key().secret) || strings.Contains(text, "eyJ") {
		t.Errorf("audit log: %s", text)
	}
}

func TestRefusedTokens(t *testing.T) {
	r := newRoleEnv(t)
	with := func(claims idp.Claims) string { return r.issuer.Token(shopApp, r.fresh(), claims) }
	good, stranger := with(nil), idp.Start(t)
	parts, encode := strings.Split(good, "."), base64.RawURLEncoding.EncodeToString
	forged := stranger.Key()
	forged.KeyID = r.issuer.Key().KeyID
	signed := func(algorithm jose.SignatureAlgorithm, key any, options *jose.SignerOptions) string {
		return r.issuer.TokenWith(jose.SigningKey{Algorithm: algorithm, Key: key}, options, shopApp, r.fresh())
	}
	const invalid, denied, validation = "400 InvalidIdentityToken", "403 AccessDenied", "400 ValidationError"
	cases := []struct {
		name, token string
		more        []string
		want, text  string
	}{
		{"unknown issuer", stranger.Token(shopApp, r.fresh()), nil, invalid, "No OpenIDConnect provider"},
		{"the issuer of another role", r.other.Token(shopApp, r.fresh()), nil, denied, "Not authorized to perform sts:AssumeRoleWithWebIdentity"},
		{"signed by another trusted issuer", r.other.Token(shopApp, r.fresh(), idp.Claims{"iss": r.issuer.URL}), nil, invalid, "signature"},
		{"wrong audience", with(idp.Claims{"aud": "sts.amazonaws.com"}), nil, invalid, "Incorrect token audience"},
		{"no audience", with(idp.Claims{"aud": nil}), nil, invalid, "Incorrect token audience"},
		{"wrong subject", with(idp.Claims{"sub": "system:serviceaccount:shopping:app"}), nil, denied, `subject "system:serviceaccount:shopping:app"`},
		{"the subject is a listed key", with(idp.Claims{"sub": "FLINK"}), nil, denied, "Not authorized"},
		{"a claim that looks like sub", with(idp.Claims{"sub": "other", "ſub": shopApp}), nil, invalid, "looks like"},
		{"a claim that looks like aud", with(idp.Claims{"aud": nil, "AUD": "shardstream"}), nil, invalid, "looks like"},
		{"no subject", with(idp.Claims{"sub": nil}), nil, invalid, "sub"},
		{"huge subject", with(idp.Claims{"sub": shopApp + strings.Repeat("x", 5000)}), nil, invalid, "sub"},
		{"expired", with(idp.Claims{"exp": r.clock.now().Unix() - 1}), nil, "400 ExpiredTokenException", "Token expired"},
		{"no expiry", with(idp.Claims{"exp": nil}), nil, invalid, "exp"},
		{"not valid yet", with(idp.Claims{"nbf": r.clock.now().Unix() + 301}), nil, invalid, "not before"},
		{"algorithm none", encode([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".", nil, invalid, `algorithm "none"`},
		{"HMAC with the public key", signed(jose.HS256, r.issuer.KeySet(), nil), nil, invalid, `algorithm "HS256"`},
		{"another algorithm than the key's", signed(jose.PS256, r.issuer.Key(), nil), nil, invalid, "signature"},
		{"changed claims", parts[0] + "." + strings.Split(with(idp.Claims{"x": 1}), ".")[1] + "." + parts[2], nil, invalid, "signature"},
		{"another key with the issuer's key id", signed(jose.RS256, forged, nil), nil, invalid, "signature"},
		{"the token has its own key and address", signed(jose.RS256, forged.Key, (&jose.SignerOptions{EmbedJWK: true}).WithHeader("jku", stranger.URL+"/keys")), nil, invalid, "signature"},
		{"no JWT", "<rubbish>", nil, invalid, "not a valid JWT"},
		{"empty", "\n", nil, validation, "webIdentityToken"},
		{"unknown role", good, []string{"RoleArn", roleARNs + "admin"}, denied, "Not authorized"},
		{"role of another account", good, []string{"RoleArn", "arn:aws:iam::222222222222:role/writer"}, denied, "Not authorized"},
		{"no ARN", good, []string{"RoleArn", "writer"}, validation, "roleArn"},
		{"a slash in the session's name", good, []string{"RoleSessionName", "a/b"}, validation, "roleSessionName"},
		{"too short", good, []string{"DurationSeconds", "899"}, validation, "greater than or equal to 900"},
		{"longer than the role allows", good, []string{"DurationSeconds", "7201"}, validation, "MaxSessionDuration"},
		{"overflow", good, []string{"DurationSeconds", "18446744073709555216"}, validation, "43200"},
		{"session policy", good, []string{"PolicyArns.member.1.arn", "arn:aws:iam::aws:policy/ReadOnlyAccess"}, validation, "session policies"},
	}
	for _, c := range cases {
		a := r.exchange(c.token, c.more...)
		if got := fmt.Sprint(a.status, " ", a.Error.Code); got != c.want || !strings.Contains(a.Error.Message, c.text) {
			t.Errorf("%s: %s, want %s with %q", c.name, a.raw, c.want, c.text)
		}
		t.Logf("%-40s %d %s", c.name, a.status, a.Error.Code)
	}
	if r.exchange(good).status != 200 || stranger.Fetches.Load() > 0 {
		t.Errorf("a good token must pass, and no token may name an address: %d fetches", stranger.Fetches.Load())
	}
	lines := r.auditLines("sts:AssumeRoleWithWebIdentity")
	if len(lines) != len(cases)+1 {
		t.Fatalf("%d audit lines for %d calls", len(lines), len(cases)+1)
	}
	for i, c := range cases {
		l := lines[i]
		if l.Event != audit.Unauthenticated || l.Outcome == "ok" || c.text == "signature" && l.Subject != "" || c.want == denied && l.Subject == "" {
			t.Errorf("%s: audit line %+v", c.name, l)
		}
	}
}

func TestChangedRolesReachIssuedCredentials(t *testing.T) {
	r := newRoleEnv(t)
	pod, job := r.using(r.pod()), r.using(r.sts(flink, "AssumeRole").key())
	r.clock.advance(10 * time.Minute)
	const unknown, denied, expired = kinesis.CodeUnrecognizedClient, kinesis.CodeAccessDenied, kinesis.CodeExpiredToken
	for _, c := range []struct{ name, old, new, pod, job string }{
		{"another role is added", "identities:\n", "identities:\n  - {role: new, keys: [ADMIN]}\n", "ok", "ok"},
		{"the role is removed", "  - {role: writer", "#", unknown, unknown},
		{"the role loses a stream", "tenant: shop", "streams: [other]", denied, denied},
		{"the role loses an action", "tenant: shop", "actions: [GetRecords]", denied, denied},
		{"the tenant is removed", "tenants:", "#", unknown, unknown},
		{"max-session is lowered", "2h", "5m", expired, expired},
		{"the subject is removed", "shop:*", "shop:other", unknown, "ok"},
		{"the subjects are removed", `subjects: ["system:serviceaccount:shop:*"], `, "", unknown, "ok"},
		{"the issuer is removed", `  - {url: "ISSUER"`, "#", unknown, "ok"},
		{"the role has another issuer", `issuer: "ISSUER"`, `issuer: "OTHER"`, unknown, "ok"},
		{"the audience is changed", "audience: shardstream", "audience: new", unknown, "ok"},
		{"the role no longer lists the key", "keys: [FLINK]", "keys: []", "ok", unknown},
		{"the key is removed", "  - {access-key: FLINK", "#", "ok", unknown},
		{"the key has a new secret", "FLINK, secret-key: s", "FLINK, secret-key: new", "ok", unknown},
		{"the key expires", "actions: []", "expires: 2026-11-24T08:05:00Z", "ok", expired},
	} {
		if r.edit(); pod.tryPut("orders") != "ok" || job.tryPut("orders") != "ok" {
			t.Fatalf("before %s, a put fails", c.name)
		}
		r.edit(c.old, c.new)
		a, b := pod.tryPut("orders"), job.tryPut("orders")
		if t.Logf("%-34s web identity: %-28s key: %s", c.name, a, b); a != c.pod || b != c.job {
			t.Errorf("%s: want %s and %s", c.name, c.pod, c.job)
		}
	}
}

func TestPolicyRevokesOlderSessions(t *testing.T) {
	r := newRoleEnv(t)
	old := r.using(r.pod())
	r.clock.advance(time.Minute)
	r.broker.editStream(r.broker.streamID("orders"), func(s *pb.Stream) {
		s.Policy = `{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*","Condition":{
			"ArnEquals":{"aws:PrincipalArn":"` + roleARNs + `writer"},"DateLessThan":{"aws:TokenIssueTime":"2026-11-24T08:00:30Z"}}}}`
	})
	if got := old.tryPut("orders") + " " + r.using(r.pod()).tryPut("orders") + " " + r.tryPut("orders"); got != kinesis.CodeAccessDenied+" ok ok" {
		t.Errorf("an old session, a new session and a key get %s", got)
	}
}

func TestSubscriptionEndsWithItsRole(t *testing.T) {
	for name, revoke := range map[string]func(*roleEnv){
		"removed": func(r *roleEnv) { r.edit("  - {role: writer", "#") },
		"expired": func(r *roleEnv) { r.clock.advance(6 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRoleEnv(t)
			pod := r.using(r.pod())
			r.clock.advance(time.Hour - time.Second)
			s := pod.subscribe(consumerOne, shard0, "TRIM_HORIZON", nil)
			r.clock.advance(21 * time.Second) // a long poll that began in time must still get its records
			r.put("orders", "k", "before")
			s.delivers("before")
			revoke(r)
			r.put("orders", "k", "after")
			if rest, err := io.ReadAll(s.resp.Body); err != nil || strings.Contains(string(rest), "PartitionKey") {
				t.Errorf("the subscription continues: %q, %v", rest, err)
			}
		})
	}
}

func TestSessionsExpire(t *testing.T) {
	r := newRoleEnv(t)
	token := r.issuer.Token(shopApp, r.fresh())
	short, usual := r.using(r.exchange(token, "DurationSeconds", "900").key()), r.using(r.exchange(token).key())
	passed := time.Duration(0)
	for _, c := range []struct {
		at   time.Duration
		want string
	}{{904 * time.Second, "ok ok"}, {905 * time.Second, "ExpiredTokenException ok"}, {3605 * time.Second, "ExpiredTokenException ExpiredTokenException"}} {
		r.clock.advance(c.at - passed)
		if passed = c.at; short.tryPut("orders")+" "+usual.tryPut("orders") != c.want {
			t.Errorf("after %s, want %s", c.at, c.want)
		}
	}
	r.edit("2h", "1m")
	a := r.sts(flink, "AssumeRole", "DurationSeconds", "3600")
	if a.Result.Credentials.Expiration.Sub(r.clock.now()).Round(time.Second) != time.Minute {
		t.Errorf("a role with short sessions must shorten the hour that SDKs ask for: %s", a.raw)
	}
	r.edit()
	if r.clock.advance(2 * time.Minute); r.using(a.key()).tryPut("orders") != kinesis.CodeExpiredToken {
		t.Error("a higher max-session revives a session")
	}
}

func TestForgedSessions(t *testing.T) {
	r := newRoleEnv(t)
	r.edit("identities:\n", "identities:\n  - {role: master, issuer: ISSUER, subjects: ['*'], confirm-wide: true}\n")
	good := r.pod()
	plain, _ := base64.RawURLEncoding.DecodeString(good.token)
	changed := func(old, new string) signing {
		return signing{access: good.access, secret: good.secret, token: base64.RawURLEncoding.EncodeToString([]byte(strings.Replace(string(plain), old, new, 1)))}
	}
	forgeries := []signing{
		changed("writer", "master"), changed("pod-1", "pod-2"), changed(" 1795510800", " 1795514400"), changed("1", "\xff"),
		{access: good.access, secret: good.secret},
		{access: good.access, secret: good.token, token: good.token},
	}
	for range 2 { // the second time, the gateway has cached the session
		for _, key := range forgeries {
			if got := r.using(key).tryPut("orders"); got != kinesis.CodeUnrecognizedClient && got != kinesis.CodeInvalidSignature {
				t.Errorf("%+v: %s", key, got)
			}
		}
		if got := r.using(good).tryPut("orders"); got != "ok" {
			t.Fatal(got)
		}
	}
}

func TestAssumeRole(t *testing.T) {
	r := newRoleEnv(t)
	session := r.sts(flink, "AssumeRole", "ExternalId", "x", "RoleArn", roleARNs+"a/path/writer").key()
	if own, assumed := r.as("FLINK").tryPut("orders"), r.using(session).tryPut("orders"); own != kinesis.CodeAccessDenied || assumed != "ok" {
		t.Errorf("with the key: %s; with the role: %s", own, assumed)
	}
	token := r.issuer.Token(shopApp, r.fresh())
	for name, c := range map[string]struct {
		key  signing
		want string
	}{
		"a key that the role does not list": {signing{access: "ADMIN", secret: "s"}, "AccessDenied"},
		"a session, to renew itself":        {session, "AccessDenied"},
		"a wrong secret":                    {signing{access: "FLINK", secret: "x"}, "SignatureDoesNotMatch"},
		"no signature":                      {signing{}, "MissingAuthenticationToken"},
	} {
		if a := r.sts(c.key, "AssumeRole", "WebIdentityToken", token); a.status != 403 || a.Error.Code != c.want {
			t.Errorf("%s: %s", name, a.raw)
		}
	}
	if l := r.auditLines("sts:AssumeRole")[0]; l.Event != audit.Control || l.Key != "FLINK" || l.Issued != session.access || l.Resource != "role/writer" {
		t.Errorf("audit line %+v", l)
	}
}

func TestRolesWithoutAuthentication(t *testing.T) {
	e := newEnv(t)
	e.create("orders", 1)
	for _, a := range []stsAnswer{e.exchange("anything"), e.sts(flink, "AssumeRole")} {
		if got := e.using(a.key()).tryPut("orders"); got != "ok" || !a.Result.Credentials.Expiration.After(e.clock.now()) {
			t.Errorf("%s: %s", got, a.raw)
		}
	}
}

func TestSessionKeys(t *testing.T) {
	r := newRoleEnv(t)
	old := r.pod()
	early := newEnv(t, func(c *Config, _ *fakeBroker) { c.Credentials = r.file.Load })
	if got := early.using(old).call("ListStreams", m{}).status; got != 503 || early.exchange(r.issuer.Token(shopApp, r.fresh())).status != 503 {
		t.Errorf("a gateway without the keys must make SDKs retry: %d", got)
	}
	rotate := func(keys ...string) {
		e := &pb.MetadataEvent{}
		for _, key := range keys {
			e.SessionKeys = append(e.SessionKeys, []byte(key))
		}
		r.broker.mu.Lock()
		index := r.broker.publishLocked(e)
		r.broker.mu.Unlock()
		r.broker.shown(index)
	}
	rotate("second", "first")
	next := r.pod()
	during := r.using(old).tryPut("orders") + " " + r.using(next).tryPut("orders")
	rotate("second")
	if after := r.using(old).tryPut("orders") + " " + r.using(next).tryPut("orders"); during != "ok ok" || after != kinesis.CodeUnrecognizedClient+" ok" {
		t.Errorf("during a rotation: %s; after it: %s", during, after)
	}
}

func TestConsoleSessionOfARole(t *testing.T) {
	for name, end := range map[string]func(*roleEnv){
		"removed": func(r *roleEnv) { r.edit("  - {role: writer", "#") },
		"expired": func(r *roleEnv) { r.clock.advance(61 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRoleEnv(t)
			browser := r.withSession(r.using(r.pod()).signIn("http://balancer"), "proof")
			if a := browser.expectStatus(200, "GET session", ""); !strings.Contains(string(a.raw), "assumed-role/writer/pod-1") || !strings.Contains(string(a.raw), `"unrestricted":false`) {
				t.Errorf("got %s", a.raw)
			}
			end(r)
			browser.expectStatus(401, "GET session", "")
		})
	}
}

// TestTokensDoNotProveAConnection checks that the limits for strangers apply, whatever the token.
func TestTokensDoNotProveAConnection(t *testing.T) {
	r := newRoleEnv(t)
	e := newEnv(t, patient, func(c *Config, _ *fakeBroker) { c.Credentials, c.Cluster, c.MaxConnections = r.file.Load, r.broker, 12 })
	must(t, e.g.Ready(t.Context()))
	form := "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=pod&RoleArn=" + roleARNs + "writer&WebIdentityToken=" + r.issuer.Token(shopApp, r.fresh())
	e.sign = func(*http.Request) {}
	caller := e.expect(e.dial(), e.request("", "application/x-www-form-urlencoded", []byte(form)), 200)
	for range 20 {
		e.dial()
	}
	closedByServer(t, caller)
	if a := e.do(e.request("", "application/x-www-form-urlencoded", []byte(form+strings.Repeat("&", 20<<10)))); a.status != 403 {
		t.Errorf("a large form: %d %s", a.status, a.raw)
	}
}
