package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"shardstream/internal/awsconfig"
	"shardstream/internal/foreign"
)

// grant is a request for an OAuth2 token.
type grant struct{ url, credential, scope string }

// tokens serves all channels of the process. Only the operator's roles make its keys. Channels that
// find no token at the same time each get one, so that none waits for another's request.
var tokens = struct {
	sync.Mutex
	byGrant map[grant]*oauth2.Token
}{byGrant: make(map[grant]*oauth2.Token)}

func (c Config) usesOAuth() bool { return c.SigningName == "" && c.Token == "" && c.Credential != "" }

func (c Config) grant() grant {
	return grant{cmp.Or(c.TokenURL, c.base()+"/oauth/tokens"), c.Credential, cmp.Or(c.Scope, "catalog")}
}

// authorize adds a token or a signature to a request. It returns the secret that the request then contains.
func (c Config) authorize(r *http.Request, body []byte) (secret string, err error) {
	if c.SigningName != "" {
		return c.sign(r, body)
	}
	if secret = c.Token; c.usesOAuth() {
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
	if kept.Valid() {
		return kept.AccessToken, nil
	}
	fresh, err := g.request(ctx)
	if err != nil {
		return "", err
	}
	tokens.Lock()
	defer tokens.Unlock()
	tokens.byGrant[g] = fresh
	return fresh.AccessToken, nil
}

// request gets a new token. It rewrites the library's errors, which can quote the secret or a password in the URL.
func (g grant) request(ctx context.Context) (*oauth2.Token, error) {
	id, secret, _ := strings.Cut(g.credential, ":")
	config := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: g.url, Scopes: []string{g.scope}, AuthStyle: oauth2.AuthStyleInParams}
	fresh, err := config.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return nil, parseError("the token endpoint", refusal.Response.StatusCode, refusal.Body, secret)
	}
	if call, ok := errors.AsType[*url.Error](err); ok && call.Op != "parse" {
		return nil, adviseOnConnection(err)
	}
	if err != nil {
		// The library's text is the only sign that the response broke off, after which a retry can succeed.
		lasting := !strings.Contains(err.Error(), "cannot fetch token")
		return nil, &advice{errors.New("got no JSON response with an access_token"), checkGrant, lasting}
	}
	return fresh, nil
}

// forget drops a token that the catalog has refused, unless another call has replaced it.
func (c Config) forget(value string) {
	tokens.Lock()
	defer tokens.Unlock()
	if g := c.grant(); tokens.byGrant[g] != nil && tokens.byGrant[g].AccessToken == value {
		delete(tokens.byGrant, g)
	}
}
