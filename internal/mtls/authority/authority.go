// Package authority issues the certificates and gossip keys of a cluster, for operators who have no
// certificate authority.
//
// The authority's directory contains its secrets in one file, and one folder for each holder of a
// certificate. Each change replaces the secrets first and then updates the folders. If a change is
// interrupted, running it again completes it.
package authority

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"shardstream/internal/durable"
	"shardstream/internal/mtls"
	"shardstream/internal/values"
)

// SecretsFile has the authority's keys. No broker or gateway needs this file.
const SecretsFile = "authority.json"

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour
	// backdate makes a new certificate valid on machines whose clocks are behind.
	backdate = 24 * time.Hour
)

// generation is one set of the authority's secrets.
type generation struct {
	Number    int    `json:"number"`
	Cert      string `json:"certificate"` // PEM
	Key       string `json:"key"`         // PEM
	GossipKey []byte `json:"gossipKey"`
}

type Authority struct {
	dir string
	// Holders trust all generations. The first generation signs certificates and encrypts gossip. A
	// second generation exists only during a rotation.
	generations []generation
}

// Init creates an authority in dir. If dir has one, Init returns fs.ErrExist.
func Init(dir string) (*Authority, error) {
	if _, err := Open(dir); err == nil {
		return nil, fs.ErrExist
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	a := &Authority{dir: dir}
	if err := errors.Join(os.MkdirAll(dir, 0o700), a.addGeneration(1)); err != nil {
		return nil, err
	}
	if holders, err := a.Holders(); err != nil || len(holders) > 0 {
		return nil, fmt.Errorf("%s has certificates but no %s: restore that file, or choose an empty directory", dir, SecretsFile)
	}
	return a, a.save()
}

// Exists reports whether dir has an authority. An unreadable directory counts, so that no caller passes over it.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, SecretsFile))
	return err == nil || errors.Is(err, fs.ErrPermission)
}

// Open reads the authority in dir.
func Open(dir string) (*Authority, error) {
	a, path := &Authority{dir: dir}, filepath.Join(dir, SecretsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: name the directory of the cluster's CA with --dir, or restore it from your backup. "+
			"A new CA from 'certs init' is only for a cluster that has no certificates yet", err)
	}
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(values.TextOf(text), &a.generations) != nil || len(a.generations) == 0 {
		return nil, fmt.Errorf("%s is corrupt: restore it from your copy", path)
	}
	return a, nil
}

func (a *Authority) addGeneration(number int) error {
	key, keyPEM, err := newKey()
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Shardstream authority " + rand.Text()[:8]},
		NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	cert, err := sign(template, template, key, key)
	g := generation{Number: number, Cert: string(cert), Key: string(keyPEM), GossipKey: make([]byte, 32)}
	rand.Read(g.GossipKey)
	a.generations = append(a.generations, g)
	return err
}

// save writes the secrets, and the authority's certificates for clients of the Kinesis API.
func (a *Authority) save() error {
	text, err := json.MarshalIndent(a.generations, "", "  ")
	if err != nil {
		return err
	}
	if err := write(a.dir, SecretsFile, append(text, '\n')); err != nil {
		return err
	}
	return a.writeTrust(a.dir, "")
}

// trust returns the files, by name, that a holder with this role needs to recognise its peers.
func (a *Authority) trust(role mtls.Role) map[string][]byte {
	files := make(map[string][]byte)
	for _, g := range a.generations {
		files[mtls.AuthorityFile] = append(files[mtls.AuthorityFile], g.Cert...)
		if role == mtls.Broker {
			files[mtls.GossipFile] = fmt.Appendf(files[mtls.GossipFile], "%x\n", g.GossipKey)
		}
	}
	return files
}

func (a *Authority) writeTrust(dir string, role mtls.Role) (err error) {
	for name, content := range a.trust(role) {
		err = errors.Join(err, write(dir, name, content))
	}
	return err
}

// Holder describes a certificate.
type Holder struct {
	Name   string // also the name of the folder
	Role   mtls.Role
	Hosts  []string // names and addresses for which the certificate can serve HTTPS
	Expiry time.Time

	signer int // index of the generation that has signed the certificate
}

// Holders returns the holders that have a folder, sorted by name.
func (a *Authority) Holders() (holders []Holder, err error) {
	entries, err := os.ReadDir(a.dir)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if h, err := a.Holder(e.Name()); err == nil {
			holders = append(holders, h)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return holders, err
}

// Holder reads the certificate in a holder's folder.
func (a *Authority) Holder(name string) (Holder, error) {
	path := filepath.Join(a.dir, name, mtls.CertFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return Holder{}, err
	}
	cert := parseCert(text)
	if cert == nil || mtls.RoleOf(cert) == "" {
		return Holder{}, fmt.Errorf("%s is not a certificate with a role: remove its directory, or issue it again", path)
	}
	h := Holder{Name: name, Role: mtls.RoleOf(cert), Hosts: cert.DNSNames, Expiry: cert.NotAfter}
	// Whoever can write to the folder must not choose the role or the hosts of the next certificate.
	h.signer = slices.IndexFunc(a.generations, func(g generation) bool {
		issuer := parseCert([]byte(g.Cert))
		return issuer != nil && cert.CheckSignatureFrom(issuer) == nil
	})
	if h.signer < 0 {
		return Holder{}, fmt.Errorf("%s is not from this CA: remove its directory, or issue it again", path)
	}
	if cert.Subject.CommonName != name {
		return Holder{}, fmt.Errorf("%s belongs to %s: remove its directory, or issue it again", path, cert.Subject.CommonName)
	}
	for _, ip := range cert.IPAddresses {
		h.Hosts = append(h.Hosts, ip.String())
	}
	return h, nil
}

// parseCert returns the first certificate in PEM text, or nil.
func parseCert(text []byte) (cert *x509.Certificate) {
	if block, _ := pem.Decode(mtls.PEMText(text)); block != nil {
		cert, _ = x509.ParseCertificate(block.Bytes)
	}
	return cert
}

var (
	holderName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.@-]{0,63}$`)
	hostName   = regexp.MustCompile(`^(\*\.)?[a-zA-Z0-9_.-]+$`)
)

// Issue writes a holder's folder. If the current generation has signed the holder's key before,
// Issue keeps that key. A renewal then changes only one file, so a process that starts meanwhile
// always finds a matching pair.
func (a *Authority) Issue(h Holder) error {
	if !holderName.MatchString(h.Name) {
		return fmt.Errorf("name %q: want up to 64 letters, digits, '_', '.', '@' or '-', beginning with a letter or digit", h.Name)
	}
	if old, err := a.Holder(h.Name); err == nil && old.Role != h.Role {
		return fmt.Errorf("%s already has the role %s: choose another name", h.Name, old.Role)
	}
	text, _ := os.ReadFile(filepath.Join(a.dir, h.Name, mtls.CertFile))
	if old := parseCert(text); old != nil && old.Subject.CommonName != h.Name && strings.EqualFold(old.Subject.CommonName, h.Name) {
		return fmt.Errorf("%s has the directory of %s, because this file system ignores case: choose another name", h.Name, old.Subject.CommonName)
	}
	issuer, err := tls.X509KeyPair([]byte(a.generations[0].Cert), []byte(a.generations[0].Key))
	if err != nil {
		return fmt.Errorf("%s is corrupt: restore it from your copy: %w", SecretsFile, err)
	}
	if h.Expiry.After(issuer.Leaf.NotAfter) {
		return fmt.Errorf("the CA expires on %s, before the certificate would: choose fewer --days, or run 'shardstream certs rotate'", issuer.Leaf.NotAfter.Format(time.DateOnly))
	}
	template, err := h.template()
	if err != nil {
		return err
	}
	dir := filepath.Join(a.dir, h.Name)
	key, err := keyOf(dir, issuer.Leaf)
	if err != nil {
		return err
	}
	cert, err := sign(template, issuer.Leaf, key, issuer.PrivateKey)
	if err != nil {
		return err
	}
	return errors.Join(a.writeTrust(dir, h.Role), write(dir, mtls.CertFile, cert))
}

func (h Holder) template() (*x509.Certificate, error) {
	t := &x509.Certificate{
		Subject:   pkix.Name{CommonName: h.Name, OrganizationalUnit: []string{h.Role.Unit()}},
		NotBefore: time.Now().Add(-backdate), NotAfter: h.Expiry,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, host := range h.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if hostName.MatchString(host) {
			t.DNSNames = append(t.DNSNames, host)
		} else {
			return nil, fmt.Errorf("host %q: want a DNS name or an IP address, without a port", host)
		}
	}
	if len(h.Hosts) > 0 {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	return t, nil
}

// keyOf returns the key in dir if issuer has signed it. Otherwise it writes a new key.
func keyOf(dir string, issuer *x509.Certificate) (*ecdsa.PrivateKey, error) {
	certFile, _ := os.ReadFile(filepath.Join(dir, mtls.CertFile))
	keyFile, _ := os.ReadFile(filepath.Join(dir, mtls.KeyFile))
	pair, err := mtls.ParsePair(certFile, keyFile)
	if key, ok := pair.PrivateKey.(*ecdsa.PrivateKey); err == nil && ok && pair.Leaf.CheckSignatureFrom(issuer) == nil {
		return key, nil
	}
	key, text, err := newKey()
	if err = errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	return key, write(dir, mtls.KeyFile, text)
}

// Step is one step of a rotation. Processes in neighbouring steps understand each other.
type Step string

const (
	Add    Step = "add"    // holders also trust a new generation
	Use    Step = "use"    // holders get new keys and certificates from the new generation
	Retire Step = "retire" // holders no longer trust the old generation
)

// LastStep returns the last step of a rotation, or Retire if no rotation has begun.
func (a *Authority) LastStep() Step {
	switch g := a.generations; {
	case len(g) == 1:
		return Retire
	case g[0].Number < g[1].Number:
		return Add
	}
	return Use
}

// Next returns the step that follows s.
func (s Step) Next() Step { return map[Step]Step{Add: Use, Use: Retire, Retire: Add}[s] }

// CheckStep returns an error if a holder's folder lacks the result of the last step. The next step
// would lock that holder out.
func (a *Authority) CheckStep(holders []Holder) error {
	for _, h := range holders {
		dir := filepath.Join(a.dir, h.Name)
		for name, content := range a.trust(h.Role) {
			if h.signer != 0 || !hasContent(filepath.Join(dir, name), content) {
				return fmt.Errorf("%s is out of date: run 'shardstream certs rotate %s' again, and copy all directories", dir, a.LastStep())
			}
		}
	}
	return nil
}

// Rotate takes one step towards a new authority and a new gossip key. The last step may be repeated.
func (a *Authority) Rotate(step Step) error {
	holders, err := a.Holders()
	if err != nil {
		return err
	}
	if err := a.CheckStep(holders); err != nil && step != a.LastStep() {
		return err
	}
	switch last := a.LastStep(); {
	case step == last:
	case step != last.Next():
		return fmt.Errorf("the next step of the rotation is %q, not %q", last.Next(), step)
	case step == Add:
		if err := a.addGeneration(a.generations[0].Number + 1); err != nil {
			return err
		}
	case step == Use:
		slices.Reverse(a.generations)
	case step == Retire:
		a.generations = a.generations[:1]
	}
	if err := a.save(); err != nil {
		return err
	}
	for _, h := range holders {
		if err := a.Issue(h); err != nil {
			return err
		}
	}
	return nil
}

// ValidHost reports whether a certificate can name a host.
func ValidHost(host string) bool { return net.ParseIP(host) != nil || hostName.MatchString(host) }

// SelfSigned returns a certificate for HTTPS that is its own authority, and its key, both in PEM.
// It skips hosts that a certificate can't name.
func SelfSigned(hosts []string, expiry time.Time) (certPEM, keyPEM []byte, err error) {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return !ValidHost(h) })
	t, err := Holder{Hosts: hosts, Expiry: expiry}.template()
	if err != nil {
		return nil, nil, err
	}
	t.Subject = pkix.Name{CommonName: "shardstream dev", Organization: []string{"Shardstream self-signed"}}
	t.KeyUsage, t.BasicConstraintsValid, t.IsCA = t.KeyUsage|x509.KeyUsageCertSign, true, true
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	certPEM, err = sign(t, t, key, key)
	return certPEM, keyPEM, err
}

func newKey() (key *ecdsa.PrivateKey, keyPEM []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func sign(template, issuer *x509.Certificate, key *ecdsa.PrivateKey, issuerKey any) (certPEM []byte, err error) {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), issuerKey)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

// write replaces a file if its content differs.
func write(dir, name string, content []byte) error {
	path := filepath.Join(dir, name)
	if hasContent(path, content) {
		return nil
	}
	return durable.Rewrite(path, content)
}

func hasContent(path string, content []byte) bool {
	old, err := os.ReadFile(path)
	return err == nil && bytes.Equal(old, content)
}
