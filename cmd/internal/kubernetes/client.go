// Package kubernetes does what the jobs of the Helm chart need from Kubernetes' API. It has its own
// client, because the jobs make only a few kinds of calls.
package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	accountDir  = "/var/run/secrets/kubernetes.io/serviceaccount/"
	callTimeout = 30 * time.Second
	maxAnswer   = 4 << 20
	appsGroup   = "/apis/apps/v1"
)

var errNotFound = errors.New("not found")

// Client calls the API server about the objects of one namespace.
type Client struct {
	server, namespace string
	token             func() ([]byte, error) // Kubernetes replaces the token while a long job runs
	http              *http.Client
}

// InPod returns a client with the namespace and the service account of this process's pod.
func InPod() (*Client, error) {
	namespace, err1 := os.ReadFile(accountDir + "namespace")
	authority, err2 := os.ReadFile(accountDir + "ca.crt")
	if err1 != nil || err2 != nil {
		return nil, fmt.Errorf("can't read %s: run this command in a pod that has a service account", accountDir)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return &Client{
		server:    "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		namespace: string(namespace),
		token:     func() ([]byte, error) { return os.ReadFile(accountDir + "token") },
		http:      &http.Client{Timeout: callTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// call sends in to a path below the namespace, and decodes the answer into out. Both may be nil.
func (c *Client) call(ctx context.Context, method, group, path string, in, out any) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s %s: %w", method, path, err)
		}
	}()
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	token, err := c.token()
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, c.server+group+"/namespaces/"+c.namespace+"/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+string(token))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/json-patch+json")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer))
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return errNotFound
	case resp.StatusCode >= 300:
		var status struct{ Message string }
		_ = answer.Decode(&status) // the HTTP status is enough if a proxy has answered
		return fmt.Errorf("%s: %s", resp.Status, status.Message)
	case out != nil:
		return answer.Decode(out)
	}
	return nil
}

func ignoreNotFound(err error) error {
	if errors.Is(err, errNotFound) {
		return nil
	}
	return err
}

// DeleteClaim deletes a volume claim if it exists. Kubernetes keeps the volume until its pod is gone.
func (c *Client) DeleteClaim(ctx context.Context, name string) error {
	return ignoreNotFound(c.call(ctx, http.MethodDelete, "/api/v1", "persistentvolumeclaims/"+name, nil, nil))
}

type secret struct {
	// Metadata has the version that was read, so a write fails if another job has written meanwhile.
	Metadata map[string]any    `json:"metadata"`
	Type     string            `json:"type,omitempty"`
	Data     map[string][]byte `json:"data"`

	name   string
	exists bool
}

// secret reads a Secret. If the Secret does not exist, it returns an empty one for write to create.
func (c *Client) secret(ctx context.Context, name string) (*secret, error) {
	s := &secret{name: name, Data: map[string][]byte{}}
	err := c.call(ctx, http.MethodGet, "/api/v1", "secrets/"+name, nil, s)
	s.exists = err == nil
	if !s.exists {
		s.Metadata = map[string]any{"name": name, "labels": map[string]string{"app.kubernetes.io/name": "shardstream"}}
	}
	return s, ignoreNotFound(err)
}

func (c *Client) write(ctx context.Context, s *secret) error {
	if s.exists {
		return c.call(ctx, http.MethodPut, "/api/v1", "secrets/"+s.name, s, nil)
	}
	return c.call(ctx, http.MethodPost, "/api/v1", "secrets", s, nil)
}
