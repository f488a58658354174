// Package mtls authenticates and encrypts the connections to brokers with mutual TLS.
//
// A process belongs to a cluster if the cluster's authority has signed its certificate. The
// certificate names the process's role. Nobody checks host names, because addresses change and all
// brokers have the same rights. Each cluster therefore needs an authority of its own.
package mtls

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"shardstream/internal/reload"
	"shardstream/internal/tcp"
)

// These are the files in the directory of --certs. cert-manager uses the same names for the first
// three.
const (
	AuthorityFile = "ca.crt"
	CertFile      = "tls.crt"
	KeyFile       = "tls.key"
	GossipFile    = "gossip.key"
)

// Role decides what the holder of a certificate may do.
type Role string

const (
	Broker   Role = "broker"
	Gateway  Role = "gateway"
	Operator Role = "operator"
	Backup   Role = "backup"
)

// Roles lists all roles.
var Roles = []Role{Broker, Gateway, Operator, Backup}

// Unit returns the organizational unit (OU) that names the role in a certificate's subject.
func (r Role) Unit() string { return "shardstream-" + string(r) }

// RoleOf returns the role that a certificate names, or "" if it names none or several.
func RoleOf(cert *x509.Certificate) (role Role) {
	for _, r := range Roles {
		if slices.Contains(cert.Subject.OrganizationalUnit, r.Unit()) {
			if role != "" {
				return ""
			}
			role = r
		}
	}
	return role
}

// Mode is a broker's step on the way from no TLS to TLS. Brokers in neighbouring steps understand
// each other, so a cluster takes one step with each rolling restart.
type Mode string

const (
	Off     Mode = "off"
	Accept  Mode = "accept"  // accepts connections with and without TLS; dials without TLS
	Prefer  Mode = "prefer"  // accepts connections with and without TLS; dials with TLS
	Require Mode = "require" // accepts and dials only with TLS
)

type Config struct {
	Dir    string
	Roles  []Role // the certificate must have one of these roles
	Mode   Mode   // default Require
	Logger *slog.Logger
}

// Identity is a process's certificate, and the authorities that the process trusts. A nil Identity
// stands for a process without TLS: Mode, Dialer, Server and Listener then change nothing.
type Identity struct {
	mode   Mode
	logger *slog.Logger
	files  *reload.Files[bundle]

	refused  atomic.Uint64
	loggedAt atomic.Int64 // Unix second of the last log line about a refusal

	handshakes tcp.Limit // connections that wait for a client's handshake

	mu    sync.Mutex
	conns map[*Conn]struct{} // open connections whose peer has sent a certificate
}

// Open reads and checks the files in cfg.Dir. Run Watch to follow their changes.
func Open(cfg Config) (*Identity, error) {
	files, err := reload.Open(func(c [][]byte) (*bundle, error) { return parseBundle(c[0], c[1], c[2], cfg.Roles) },
		filepath.Join(cfg.Dir, AuthorityFile), filepath.Join(cfg.Dir, CertFile), filepath.Join(cfg.Dir, KeyFile))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("%w: name a directory that 'shardstream certs issue %s NAME' has made", err, cfg.Roles[0])
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: give the directory to the user that runs this process (chown -R)", err)
	}
	if err != nil {
		return nil, err
	}
	files.Revoke = (*bundle).withoutRemovedAuthorities
	return &Identity{
		mode: cmp.Or(cfg.Mode, Require), logger: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
		files: files, handshakes: tcp.Limit{Max: maxHandshakes}, conns: make(map[*Conn]struct{}),
	}, nil
}

// Watch follows changes of the files until ctx ends. A renewal leaves connections open. If an
// authority is removed, Watch closes the connections that depend on it.
func (id *Identity) Watch(ctx context.Context) { id.files.Watch(ctx, id.logger, id.closeDistrusted) }

func (id *Identity) Mode() Mode {
	if id == nil {
		return Off
	}
	return id.mode
}

// Expiry returns when the certificate or one of its issuers expires.
func (id *Identity) Expiry() time.Time { return id.files.Current().expiry }

// Stale reports whether the files have become unusable, so that the process could not start again.
func (id *Identity) Stale() bool { return id.files.Stale() }

// Refused returns how many connections and calls this process has refused.
func (id *Identity) Refused() uint64 { return id.refused.Load() }

// bundle is one consistent version of an Identity's files.
type bundle struct {
	pair        tls.Certificate
	roots       *x509.CertPool
	authorities []*x509.Certificate // those in roots
	expiry      time.Time

	expiryLogged atomic.Bool
}

// maxChain limits the certificates that a peer may send. Six certificates that sign each other
// already cost 100 checks of a signature.
const maxChain = 4

// parseBundle checks this process's certificate as peers will, so that a mistake shows here and not
// in the logs of other machines.
func parseBundle(authorities, cert, key []byte, roles []Role) (*bundle, error) {
	b := new(bundle)
	b.trust(parseAuthorities(authorities))
	if len(b.authorities) == 0 {
		return nil, fmt.Errorf("%s contains no certificate in PEM", AuthorityFile)
	}
	var err error
	if b.pair, err = ParsePair(cert, key); err != nil {
		return nil, fmt.Errorf("%s and %s are not a certificate and its key: %w", CertFile, KeyFile, err)
	}
	chain, err := x509.ParseCertificates(slices.Concat(b.pair.Certificate...))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", CertFile, err)
	}
	b.expiry, err = b.verify(chain, roles, time.Now())
	return b, err
}

// parseAuthorities returns the valid certificates in a PEM file.
func parseAuthorities(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(PEMText(text)); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			all = append(all, cert)
		}
	}
	return all
}

func (b *bundle) trust(authorities []*x509.Certificate) {
	b.authorities, b.roots = authorities, x509.NewCertPool()
	for _, cert := range authorities {
		b.roots.AddCert(cert)
	}
}

// withoutRemovedAuthorities returns a copy of b that distrusts the authorities which have left AuthorityFile. It serves
// while the files are unusable. The authority of the process's own certificate stays, because its peers depend on it too,
// and a file without any certificate removes nothing.
func (b *bundle) withoutRemovedAuthorities(text []byte) *bundle {
	listed := parseAuthorities(text)
	chain, _ := x509.ParseCertificates(slices.Concat(b.pair.Certificate...)) // parseBundle has checked it
	isRemoved := func(authority *x509.Certificate) bool {
		isOwn := slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return c.CheckSignatureFrom(authority) == nil })
		return len(listed) > 0 && !isOwn && !slices.ContainsFunc(listed, authority.Equal)
	}
	next := &bundle{pair: b.pair, expiry: b.expiry}
	next.trust(slices.DeleteFunc(slices.Clone(b.authorities), isRemoved))
	return next
}

// verify checks that a trusted authority has signed chain[0] for one of the roles. It returns when
// the chain expires.
func (b *bundle) verify(chain []*x509.Certificate, roles []Role, now time.Time) (expiry time.Time, err error) {
	leaf := chain[0]
	name := fmt.Sprintf("the certificate of %.64q", leaf.Subject.CommonName)
	if len(chain) > maxChain {
		return expiry, fmt.Errorf("%s comes in a chain of %d certificates: want at most %d", name, len(chain), maxChain)
	}
	if err := CheckDates(leaf, now); err != nil {
		return expiry, fmt.Errorf("%s %w", name, err)
	}
	options := x509.VerifyOptions{
		Roots: b.roots, Intermediates: x509.NewCertPool(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, // every role dials brokers
	}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	paths, err := leaf.Verify(options)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return expiry, fmt.Errorf("%s is not signed by a CA in %s: all certificates of a cluster need the same CA", name, AuthorityFile)
	}
	if err != nil {
		return expiry, fmt.Errorf("%s: %w", name, err)
	}
	if !slices.Contains(roles, RoleOf(leaf)) {
		return expiry, fmt.Errorf("%s has the wrong role: its subject has OU=%s, but needs OU=%s",
			name, strings.Join(leaf.Subject.OrganizationalUnit, "+"), roles[0].Unit())
	}
	// A path is valid until its first certificate expires, and one valid path is enough.
	for _, path := range paths {
		first := slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(expiry) {
			expiry = first.NotAfter
		}
	}
	return expiry, nil
}

// CheckDates returns an error if the certificate is not valid at the given time. The error's text
// completes a sentence that begins with the certificate's name.
func CheckDates(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.After(cert.NotAfter):
		return fmt.Errorf(expiryPhrase+"%s: renew it ('shardstream certs renew'), or correct this machine's clock",
			cert.NotAfter.Format(time.RFC3339))
	case now.Before(cert.NotBefore):
		return fmt.Errorf("is not valid before %s: correct this machine's clock", cert.NotBefore.Format(time.RFC3339))
	}
	return nil
}
