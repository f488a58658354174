package issuer

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"

	"shardstream/internal/values"
)

// OwnCluster is the URL that stands for the Kubernetes cluster in which the gateway runs. Clusters differ
// in the name of their issuer, so the gateway asks the API server for the name.
const OwnCluster = "https://kubernetes.default.svc"

// Config describes an issuer that the operator trusts.
type Config struct {
	URL       string   // equals the claim iss, unless it is OwnCluster
	Audiences []string // a token needs one of them
	CAFile    string   // replaces the system's authorities
	JWKSFile  string   // replaces discovery

	dial func(ctx context.Context, network, address string) (net.Conn, error) // nil, except in tests with an in-memory server
}

// Check returns an error unless the gateway can get the issuer's keys safely.
func (c Config) Check() error {
	if c.JWKSFile != "" {
		return nil // the URL is only a name
	}
	u, err := url.Parse(c.URL)
	if err != nil || !isSafe(u) || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("url must have the form https://HOST/PATH; http works only on loopback")
	}
	return nil
}

// isSafe reports whether nobody on the network can change the answers of an address.
func isSafe(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname())
	isLocal := ip.IsLoopback() || u.Hostname() == "localhost"
	return (u.Scheme == "https" && u.Host != "") || (u.Scheme == "http" && isLocal)
}

// CheckFiles returns an error if one of the issuer's files is unusable.
func (c Config) CheckFiles() error {
	if c.CAFile != "" {
		if _, err := readAuthorities(c.CAFile); err != nil {
			return err
		}
	}
	if c.JWKSFile == "" {
		return nil
	}
	keys, err := readKeys(c.JWKSFile)
	if err == nil && len(keys) == 0 {
		return fmt.Errorf("%s has no valid public key for signatures with RSA, ECDSA or Ed25519", c.JWKSFile)
	}
	return err
}

func readAuthorities(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(values.TextOf(text)) {
		err = fmt.Errorf("%s has no certificate in PEM", path)
	}
	return pool, err
}
