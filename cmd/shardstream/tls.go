package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"
)

type tlsFlags struct {
	TLSCert string `name:"tls-cert" type:"existingfile" placeholder:"FILE" help:"Serve HTTPS (HTTP/1.1 and h2) with this certificate chain, PEM. Changes take effect within a second."`
	TLSKey  string `name:"tls-key" type:"existingfile" placeholder:"FILE" help:"The certificate's private key, PEM."`
}

// config returns nil if the gateway serves plain HTTP.
func (f *tlsFlags) config(logger *slog.Logger) (*tls.Config, error) {
	if f.TLSCert == "" && f.TLSKey == "" {
		return nil, nil
	}
	if f.TLSCert == "" || f.TLSKey == "" {
		return nil, usagef("--tls-cert and --tls-key go together")
	}
	r := &reloader{certPath: f.TLSCert, keyPath: f.TLSKey, logger: logger}
	if err := r.load(); err != nil {
		return nil, fmt.Errorf("--tls-cert %s: %w", f.TLSCert, err)
	}
	return &tls.Config{GetCertificate: r.certificate, MinVersion: tls.VersionTLS12}, nil
}

// reloadCheck is the minimum time between two checks of the certificate's files.
const reloadCheck = time.Second

// reloader reads a certificate again when one of its files has changed: certificates
// are renewed more often than gateways are restarted. If the new pair is unusable, for
// example because only one file has been replaced so far, the current pair stays in use.
type reloader struct {
	certPath, keyPath string
	logger            *slog.Logger

	mu       sync.Mutex // guards the fields below
	pair     *tls.Certificate
	loaded   [2]time.Time // modification times at the last attempt to load
	lastLook time.Time
}

func (r *reloader) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastLook) >= reloadCheck {
		if err := r.loadLocked(); err != nil {
			r.logger.Error("the new TLS certificate can't be used, the current one stays in use", "cert", r.certPath, "error", err)
		}
	}
	return r.pair, nil
}

func (r *reloader) load() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.loadLocked()
}

// loadLocked reads the pair if its files have changed.
func (r *reloader) loadLocked() error {
	r.lastLook = time.Now()
	cert, certErr := os.Stat(r.certPath)
	key, keyErr := os.Stat(r.keyPath)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	now := [2]time.Time{cert.ModTime(), key.ModTime()}
	if now == r.loaded {
		return nil
	}
	r.loaded = now
	pair, err := tls.LoadX509KeyPair(r.certPath, r.keyPath)
	if err != nil {
		return err
	}
	r.pair = &pair
	return nil
}

// selfSigned returns a TLS configuration with a self-signed certificate, and the path
// of the certificate for clients to trust. The certificate is kept in dir, so that clients
// can trust it after a restart. It is valid for localhost, the loopback addresses, this
// machine's hostname and host. It is replaced if it expires soon or lacks host.
func selfSigned(dir, host string) (*tls.Config, string, error) {
	certPath, keyPath := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	pair, err := tls.LoadX509KeyPair(certPath, keyPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("can't read the certificate in %s (remove that folder to get a new one): %w", dir, err)
	}
	if err != nil || time.Until(pair.Leaf.NotAfter) < 30*24*time.Hour || host != "" && pair.Leaf.VerifyHostname(host) != nil {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, "", err
		}
		certPEM, keyPEM, err := newCertificate(host)
		if err != nil {
			return nil, "", err
		}
		if err := errors.Join(os.WriteFile(certPath, certPEM, 0o644), os.WriteFile(keyPath, keyPEM, 0o600)); err != nil {
			return nil, "", err
		}
		if pair, err = tls.X509KeyPair(certPEM, keyPEM); err != nil {
			return nil, "", err
		}
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, certPath, nil
}

func newCertificate(host string) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "shardstream dev", Organization: []string{"Shardstream self-signed"}},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().AddDate(2, 0, 0),
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
		IsCA:                  true,
		DNSNames:              []string{"localhost"},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	if name, err := os.Hostname(); err == nil && name != "localhost" {
		template.DNSNames = append(template.DNSNames, name)
	}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = append(template.IPAddresses, ip)
	} else if host != "" && host != "localhost" {
		template.DNSNames = append(template.DNSNames, host)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), nil
}
