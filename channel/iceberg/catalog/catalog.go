// Package catalog is a client for the calls of Iceberg's REST catalog that an appender needs.
package catalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const maxAnswer = 128 << 20

// The client follows no redirect, because only the operator names addresses (D9).
var client = &http.Client{Timeout: time.Minute, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Config names a catalog. It comes from the operator, never from a request (D9).
type Config struct {
	URL       string // without /v1
	Warehouse string
	Token     string // a bearer token; may be empty
	// Credential is CLIENT_ID:SECRET for OAuth2. It is used if Token is empty.
	Credential string
	TokenURL   string // default: URL/v1/oauth/tokens
	Scope      string // default: catalog
}

// Error is an answer of the catalog other than success.
type Error struct {
	Status        int
	Type, Message string
}

func (e *Error) Error() string {
	return strings.Join(strings.Fields(fmt.Sprintf("the catalog answered %d %.100s %.300s", e.Status, e.Type, e.Message)), " ")
}

// Status returns the HTTP status of an Error, and 0 for other errors.
func Status(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// Client makes the calls about one table. It does not renew its token, so it should be short-lived.
type Client struct {
	namespaces, namespace, name string // namespaces is a URL
	token, secret               string
}

// Connect gets a token if it needs one, and asks the catalog for the prefix of its paths.
func Connect(ctx context.Context, cfg Config, namespace, table string) (*Client, error) {
	c := &Client{namespace: namespace, name: table, token: cfg.Token}
	base := strings.TrimRight(cfg.URL, "/") + "/v1"
	if cfg.Token == "" && cfg.Credential != "" {
		id, secret, _ := strings.Cut(cfg.Credential, ":")
		c.secret = secret
		form := url.Values{"grant_type": {"client_credentials"}, "client_id": {id}, "client_secret": {secret}, "scope": {cmp.Or(cfg.Scope, "catalog")}}
		var answer struct {
			Token string `json:"access_token"`
		}
		if err := c.call(ctx, cmp.Or(cfg.TokenURL, base+"/oauth/tokens"), form, &answer); err != nil {
			return nil, fmt.Errorf("can't get a token for the catalog: %w", err)
		}
		c.token = answer.Token
	}
	query := ""
	if cfg.Warehouse != "" {
		query = "?warehouse=" + url.QueryEscape(cfg.Warehouse)
	}
	var answer struct{ Defaults, Overrides struct{ Prefix string } }
	if err := c.call(ctx, base+"/config"+query, nil, &answer); err != nil {
		return nil, fmt.Errorf("can't open the catalog's warehouse %q: %w", cfg.Warehouse, err)
	}
	if prefix := strings.Trim(cmp.Or(answer.Overrides.Prefix, answer.Defaults.Prefix), "/"); prefix != "" {
		base += "/" + prefix
	}
	c.namespaces = base + "/namespaces"
	return c, nil
}

// call sends a GET if the request is nil, and a POST otherwise.
func (c *Client) call(ctx context.Context, address string, request, answer any) (err error) {
	method, contentType, body := http.MethodPost, "application/json", []byte(nil)
	switch request := request.(type) {
	case nil:
		method = http.MethodGet
	case url.Values:
		contentType, body = "application/x-www-form-urlencoded", []byte(request.Encode())
	default:
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return errors.New("the catalog's URL is invalid") // err would show a password in the URL
	}
	r.Header.Set("Content-Type", contentType)
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(response.Body, maxAnswer)); err != nil {
		return err
	}
	if response.StatusCode/100 == 2 {
		return json.Unmarshal(body, answer)
	}
	var refusal struct{ Error Error }
	_ = json.Unmarshal(body, &refusal) // proxies answer in other formats
	e := &refusal.Error
	for _, secret := range []string{c.token, c.secret} {
		if secret != "" {
			e.Message = strings.ReplaceAll(e.Message, secret, "(secret)")
		}
	}
	e.Status = response.StatusCode
	return e
}

func (c *Client) tables() string { return c.namespaces + "/" + url.PathEscape(c.namespace) + "/tables" }

func (c *Client) table(ctx context.Context, action, address string, request any) (*Table, error) {
	var answer struct{ Metadata *Table }
	err := c.call(ctx, address, request, &answer)
	if err == nil && answer.Metadata == nil {
		err = errors.New("the catalog's answer lacks the metadata")
	}
	if err != nil {
		return nil, fmt.Errorf("can't %s table %s.%s: %w", action, c.namespace, c.name, err)
	}
	return answer.Metadata, nil
}

// Load returns the table, or nil if the catalog says that it does not exist. Any other 404 is an
// error, because it may come from a proxy or a wrong URL.
func (c *Client) Load(ctx context.Context) (*Table, error) {
	t, err := c.table(ctx, "load", c.tables()+"/"+url.PathEscape(c.name), nil)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusNotFound {
		if kind := strings.ToLower(e.Type); strings.Contains(kind, "table") || strings.Contains(kind, "namespace") {
			return nil, nil
		}
	}
	return t, err
}

// Create creates the table, and its namespace if that is missing.
func (c *Client) Create(ctx context.Context, schema any, spec Spec, properties map[string]string) (*Table, error) {
	request := object{"name": c.name, "schema": schema, "partition-spec": spec, "properties": properties}
	t, err := c.table(ctx, "create", c.tables(), request)
	if Status(err) != http.StatusNotFound {
		return t, err
	}
	err = c.call(ctx, c.namespaces, object{"namespace": []string{c.namespace}, "properties": object{}}, new(any))
	if err != nil && Status(err) != http.StatusConflict {
		return nil, fmt.Errorf("can't create namespace %s: %w", c.namespace, err)
	}
	return c.table(ctx, "create", c.tables(), request)
}

type object = map[string]any

// Append makes a snapshot the head of the main branch, sets properties, and removes old snapshots.
// The catalog does all of that or nothing, and only if base's head is still the head (D6).
func (c *Client) Append(ctx context.Context, base *Table, s Snapshot, properties map[string]string, remove []int64) (*Table, error) {
	head := struct {
		Action string `json:"action"`
		Name   string `json:"ref-name"`
		Ref
	}{"set-snapshot-ref", Main, Ref{s.ID, "branch", base.Refs[Main].Retention}}
	updates := []any{object{"action": "add-snapshot", "snapshot": s}, head, object{"action": "set-properties", "updates": properties}}
	for _, id := range remove { // older catalogs take one id per update
		updates = append(updates, object{"action": "remove-snapshots", "snapshot-ids": []int64{id}})
	}
	return c.table(ctx, "commit to", c.tables()+"/"+url.PathEscape(c.name), object{
		"identifier": object{"namespace": []string{c.namespace}, "name": c.name},
		"updates":    updates,
		"requirements": []object{
			{"type": "assert-table-uuid", "uuid": base.UUID},
			{"type": "assert-ref-snapshot-id", "ref": Main, "snapshot-id": s.Parent},
		},
	})
}
