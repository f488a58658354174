package serve

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/cluster/brokers"
	"shardstream/internal/durable"
	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
	"shardstream/internal/reload"
)

// tlsFlags name the certificates of a broker or a gateway.
type tlsFlags struct {
	Certs   string `placeholder:"DIR" help:"Authenticate and encrypt all connections within the cluster (mTLS). DIR is this node's directory from 'shardstream certs issue'. Changes take effect within a second."`
	TLSCert string `name:"tls-cert" type:"existingfile" placeholder:"FILE" group:"Access and TLS:" help:"Serve the Kinesis API over HTTPS (HTTP/1.1 and h2) with this certificate chain, PEM. Changes take effect within a second."`
	TLSKey  string `name:"tls-key" type:"existingfile" placeholder:"FILE" group:"Access and TLS:" help:"The certificate's private key, PEM."`
}

// identity reads the directory of --certs. It returns nil without that flag.
func (f *tlsFlags) identity(e *cli.Env, role mtls.Role, mode mtls.Mode) (*mtls.Identity, error) {
	id, err := connect.OpenCerts(mtls.Config{Dir: f.Certs, Roles: []mtls.Role{role}, Mode: mode, Logger: e.Log})
	if id == nil {
		return nil, err
	}
	e.Background(id.Watch)
	e.Metrics.MustRegister(expiryGauge("cluster", id.Expiry), staleGauge("cluster", id.Stale), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shardstream_refused_peers_total", Help: "Connections and calls that were refused for a missing or wrong certificate.",
	}, func() float64 { return float64(id.Refused()) }))
	return id, nil
}

func expiryGauge(use string, expiry func() time.Time) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "shardstream_certificate_expiry_timestamp_seconds", ConstLabels: prometheus.Labels{"use": use},
		Help: "Unix time at which the certificate of --certs (cluster) or of --tls-cert (api) expires.",
	}, func() float64 { return float64(expiry().Unix()) })
}

func staleGauge(use string, isStale func() bool) prometheus.Collector {
	return faultyGauge(prometheus.GaugeOpts{
		Name: "shardstream_certificate_files_faulty", ConstLabels: prometheus.Labels{"use": use},
		Help: "1 if the server can't use the changed files of --certs (cluster), of --tls-cert (api) or of the gossip keys (gossip).",
	}, &brokers.File{Faulty: isStale})
}

// useHTTPS makes the port serve HTTPS, if the flags name a certificate for that.
func (p *kinesisPort) useHTTPS(e *cli.Env, f *tlsFlags) error {
	if f.TLSCert == "" && f.TLSKey == "" {
		return nil
	}
	if f.TLSCert == "" || f.TLSKey == "" {
		return cli.Usagef("--tls-cert and --tls-key go together")
	}
	files, err := reload.Open(parsePair, f.TLSCert, f.TLSKey)
	if err != nil {
		return fmt.Errorf("--tls-cert %s: %w", f.TLSCert, err)
	}
	e.Background(func(ctx context.Context) { files.Watch(ctx, e.Log, nil) })
	e.Metrics.MustRegister(expiryGauge("api", func() time.Time { return files.Current().Leaf.NotAfter }), staleGauge("api", files.Stale))
	current := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return files.Current(), nil }
	p.tls = &tls.Config{GetCertificate: current, MinVersion: tls.VersionTLS12}
	p.certificates = append(p.certificates, brokers.File{Flag: "tls-cert", Faulty: files.Stale})
	return nil
}

func parsePair(contents [][]byte) (*tls.Certificate, error) {
	pair, err := mtls.ParsePair(contents[0], contents[1])
	if err != nil {
		return nil, err
	}
	if err := mtls.CheckDates(pair.Leaf, time.Now()); err != nil {
		return nil, fmt.Errorf("the certificate %w", err)
	}
	return &pair, nil
}

// selfSigned returns a TLS configuration with a self-signed certificate, and the path
// of the certificate for clients to trust. The certificate is kept in dir, so that clients
// can trust it after a restart. It is valid for localhost, the loopback addresses, this
// machine's hostname and hosts. It is replaced if it expires soon or lacks one of hosts.
func selfSigned(dir string, hosts []string, log *slog.Logger) (*tls.Config, string, error) {
	certPath, keyPath := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	pair, err := tls.LoadX509KeyPair(certPath, keyPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("can't read the certificate in %s (remove that directory to get a new one): %w", dir, err)
	}
	stored := err == nil
	isMissing := func(host string) bool { return host != "" && pair.Leaf.VerifyHostname(host) != nil }
	if !stored || time.Until(pair.Leaf.NotAfter) < 30*24*time.Hour || slices.ContainsFunc(hosts, isMissing) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, "", err
		}
		machine, _ := os.Hostname()
		names := append([]string{"localhost", "127.0.0.1", "::1", machine}, hosts...)
		certPEM, keyPEM, err := authority.SelfSigned(names, time.Now().AddDate(2, 0, 0))
		if err != nil {
			return nil, "", err
		}
		if err := replacePair(certPath, keyPath, certPEM, keyPEM); err != nil {
			return nil, "", err
		}
		if pair, err = tls.X509KeyPair(certPEM, keyPEM); err != nil {
			return nil, "", err
		}
		if stored {
			log.Warn("replaced the certificate, which lacked a host name or was due to expire: clients must trust the new one", "file", certPath)
		}
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, certPath, nil
}

// hostsOf returns the sorted names and addresses for which a certificate is valid.
func hostsOf(certificate *x509.Certificate) []string {
	hosts := slices.Clone(certificate.DNSNames)
	for _, ip := range certificate.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// replacePair removes the key first and writes it last, so that the start after an error or a crash makes a new pair.
func replacePair(certPath, keyPath string, certPEM, keyPEM []byte) error {
	if err := os.Remove(keyPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.WriteFile(certPath, certPEM); err != nil {
		return err
	}
	_ = os.Chmod(certPath, 0o644) // some mounted volumes have fixed modes
	return durable.WriteFile(keyPath, keyPEM)
}
