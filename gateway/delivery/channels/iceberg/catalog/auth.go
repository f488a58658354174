package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"shardstream/internal/awsconfig"
	"shardstream/internal/foreign"
)

// grant is a request for an OAuth2 token.
type grant struct{ url, credential, scope string }

type token struct {
	value   string
	renewAt time.Time
}

// maxTokenLife limits how long a token is kept, also if its response has no expires_in.
const maxTokenLife = 24 * time.Hour

// tokens caches the OAuth2 tokens of all channels of the process. It needs no size limit, because its keys come only from the
// operator's roles. Channels that find no token at the same time each request one, so that none waits for another's request.
var tokens = struct {
	sync.Mutex
	byGrant map[grant]token
}{byGrant: make(map[grant]token)}

func (c Config) usesOAuth() bool { return c.SigningName == "" && c.Token == "" && c.Credential != "" }

func (c Config) grant() grant {
	return grant{cmp.Or(c.TokenURL, c.base()+"/oauth/tokens"), c.Credential, cmp.Or(c.Scope, "catalog")}
}

// authorize adds a token or a signature to a request. It returns the secret that the request then contains.
func (c Config) authorize(r *http.Request, body []byte) (secret string, err error) {
	if c.SigningName != "" {
		return c.sign(r, body)
	}
	secret = c.Token
	if c.usesOAuth() {
		if secret, err = c.grant().token(r.Context()); err != nil {
			return "", fmt.Errorf("can't get a token: %w", adviseOnSetup(err, checkGrant))
		}
	}
	if secret != "" {
		r.Header.Set("Authorization", "Bearer "+secret)
	}
	return secret, nil
}

func (c Config) sign(r *http.Request, body []byte) (sessionToken string, _ error) {
	keys, err := c.Keys.Retrieve(r.Context())
	if err != nil {
		return "", &advice{
			fmt.Errorf("found no AWS credentials: %w", foreign.OfCall(err)),
			"give the role access-key and secret-key, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", false,
		}
	}
	return keys.SessionToken, awsconfig.Sign(r, body, keys, c.SigningName, c.SigningRegion)
}

// token returns the kept token until shortly before it expires, and otherwise gets a new one.
func (g grant) token(ctx context.Context) (string, error) {
	tokens.Lock()
	kept := tokens.byGrant[g]
	tokens.Unlock()
	if time.Now().Before(kept.renewAt) {
		return kept.value, nil
	}
	fresh, err := g.request(ctx)
	if err != nil {
		return "", err
	}
	tokens.Lock()
	defer tokens.Unlock()
	tokens.byGrant[g] = fresh
	return fresh.value, nil
}

// request gets a new token. It does not use x/oauth2, which refuses a response whose expires_in is a number like 3600.0.
func (g grant) request(ctx context.Context) (token, error) {
	id, secret, _ := strings.Cut(g.credential, ":")
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {id}, "client_secret": {secret}, "scope": {g.scope}}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, g.url, strings.NewReader(form.Encode()))
	if err != nil {
		return token{}, &advice{errors.New("the token endpoint's URL is invalid"), checkGrant, true} // err would show a password in the URL
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Accept", "application/json")
	var response struct {
		Token   string      `json:"access_token"`
		Seconds json.Number `json:"expires_in"` // some servers send a string
	}
	if err := send(r, "the token endpoint", secret, &response); err != nil {
		return token{}, err
	}
	if response.Token == "" {
		return token{}, &advice{errors.New("got no JSON response with an access_token"), checkGrant, true}
	}
	life := maxTokenLife
	if seconds, _ := response.Seconds.Float64(); seconds > 0 && seconds < life.Seconds() {
		life = time.Duration(seconds * float64(time.Second))
	}
	return token{response.Token, time.Now().Add(life - life/10)}, nil
}

// forget drops a token that the catalog has refused, unless another call has replaced it.
func (c Config) forget(value string) {
	tokens.Lock()
	defer tokens.Unlock()
	if g := c.grant(); tokens.byGrant[g].value == value {
		delete(tokens.byGrant, g)
	}
}
