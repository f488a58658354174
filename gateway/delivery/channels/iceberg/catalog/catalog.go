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
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/internal/dns"
	"shardstream/internal/foreign"
)

const maxAnswer = 128 << 20

// The client follows no redirect, because only the operator names addresses (D9).
var client = &http.Client{
	Transport: newTransport(), Timeout: time.Minute,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

func newTransport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = dns.System.Wrap(t.DialContext)
	return t
}

// Config names a catalog. It comes from the operator, never from a request (D9).
type Config struct {
	URL       string // without /v1
	Warehouse string // empty: the catalog's default
	Token     string // a bearer token; may be empty
	// DefaultWarehouse means that channels do not choose the warehouse, although Warehouse is empty.
	DefaultWarehouse bool
	// Credential is CLIENT_ID:SECRET for OAuth2. It is used if Token is empty.
	Credential string
	TokenURL   string // default: URL/v1/oauth/tokens
	Scope      string // default: catalog
	// If SigningName is set, requests have a SigV4 signature for that service instead of a token.
	SigningName, SigningRegion string
	Keys                       aws.CredentialsProvider
}

func (c Config) base() string { return strings.TrimRight(c.URL, "/") + "/v1" }

// Client makes the calls about one table.
type Client struct {
	cfg                         Config
	namespaces, namespace, name string // namespaces is a URL
}

// Connect asks the catalog for the prefix of its paths.
func Connect(ctx context.Context, cfg Config, namespace, table string) (*Client, error) {
	c := &Client{cfg: cfg, namespace: namespace, name: table}
	base, query, warehouse := cfg.base(), "", "default warehouse"
	if cfg.Warehouse != "" {
		query, warehouse = "?warehouse="+url.QueryEscape(cfg.Warehouse), fmt.Sprintf("warehouse %q", cfg.Warehouse)
	}
	var answer struct{ Defaults, Overrides struct{ Prefix string } }
	if err := c.call(ctx, base+"/config"+query, nil, &answer); err != nil {
		return nil, fmt.Errorf("can't open the catalog's %s: %w", warehouse, adviseOnSetup(err, checkAddress))
	}
	if prefix := strings.Trim(cmp.Or(answer.Overrides.Prefix, answer.Defaults.Prefix), "/"); prefix != "" {
		base += "/" + prefix
	}
	c.namespaces = base + "/namespaces"
	return c, nil
}

// call sends a GET if the request is nil, and a POST otherwise. If the catalog refuses an OAuth2 token as expired, call tries
// once more with a new token.
func (c *Client) call(ctx context.Context, address string, request, answer any) (err error) {
	var body []byte
	method := http.MethodGet
	if request != nil {
		method = http.MethodPost
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	for renewed := false; ; renewed = true {
		r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
		if err != nil {
			return errors.New("the catalog's URL is invalid") // err would show a password in the URL
		}
		r.Header.Set("Content-Type", "application/json")
		secret, err := c.cfg.authorize(r, body)
		if err != nil {
			return err
		}
		err = send(r, "the catalog", secret, answer)
		expired := isUnauthenticated(Status(err))
		if !expired && Status(err) != http.StatusForbidden {
			return err
		}
		if c.cfg.usesOAuth() { // after a 403, the token may be older than a permission that the operator has granted
			c.cfg.forget(secret)
			if expired && !renewed {
				continue
			}
		}
		return &advice{err, checkAccess, true}
	}
}

// send makes one request. Its error omits the secret.
func send(r *http.Request, server, secret string, answer any) error {
	response, err := client.Do(r)
	if err != nil {
		return adviseOnConnection(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	switch {
	case err != nil:
		return err
	case response.StatusCode/100 != 2:
		return parseError(server, response.StatusCode, body, secret)
	case json.Unmarshal(body, answer) != nil:
		return &Error{server: server, Status: response.StatusCode, Message: foreign.Own("with something other than the expected JSON")}
	}
	return nil
}

func (c *Client) tables() string { return c.namespaces + "/" + url.PathEscape(c.namespace) + "/tables" }

func (c *Client) table(ctx context.Context, action, address string, request any) (*Table, error) {
	var answer struct{ Metadata *Table }
	err := c.call(ctx, address, request, &answer)
	if err == nil && answer.Metadata == nil {
		err = errors.New("the catalog's response lacks the metadata")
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

// Definition describes a new table.
type Definition struct {
	Schema     any
	Spec       Spec
	Properties map[string]string
}

// Create creates the table, and its namespace if that is missing.
func (c *Client) Create(ctx context.Context, d Definition) (*Table, error) {
	location, err := c.location(ctx)
	if err != nil {
		return nil, err
	}
	return c.create(ctx, d, location, false)
}

var aboutStaging = regexp.MustCompile(`(?i)stage.?create`)

// Stage is like Create, but leaves no table. It returns the location that the table would get, or ""
// if the catalog can't tell.
func (c *Client) Stage(ctx context.Context, d Definition) (location string, err error) {
	if location, err = c.location(ctx); err != nil {
		return "", err
	}
	t, err := c.create(ctx, d, location, true)
	if err == nil {
		return t.Location, nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		unsupported := e.Status == http.StatusNotAcceptable || e.Status == http.StatusNotImplemented ||
			aboutStaging.MatchString(foreign.Reveal(e.Message))
		if unsupported || e.Status == http.StatusConflict { // another gateway may stage the table too
			return location, nil
		}
	}
	return "", err
}

func (c *Client) create(ctx context.Context, d Definition, location string, stage bool) (*Table, error) {
	// The protocol calls stage-create optional, but Nessie needs it.
	request := object{"name": c.name, "schema": d.Schema, "partition-spec": d.Spec, "properties": d.Properties, "stage-create": stage}
	if location != "" {
		request["location"] = location
	}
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

// location returns where a new table belongs, or "" if the catalog chooses that. Glue chooses only
// for the table buckets of S3 Tables.
func (c *Client) location(ctx context.Context) (string, error) {
	if c.cfg.SigningName != "glue" || c.cfg.IsS3Tables() {
		return "", nil
	}
	var answer struct{ Properties struct{ Location string } }
	switch err := c.call(ctx, c.namespaces+"/"+url.PathEscape(c.namespace), nil, &answer); {
	case err != nil && Status(err) != http.StatusNotFound:
		return "", fmt.Errorf("can't load namespace %s: %w", c.namespace, err)
	case answer.Properties.Location == "":
		return "", &advice{fmt.Errorf("the database %s is missing in Glue, or has no location", c.namespace), "create it with a LocationUri such as s3://BUCKET/" + c.namespace, true}
	}
	return strings.TrimRight(answer.Properties.Location, "/") + "/" + c.name, nil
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
	return c.commit(ctx, base, updates, object{"type": "assert-ref-snapshot-id", "ref": Main, "snapshot-id": s.Parent})
}
