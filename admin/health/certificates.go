package health

import (
	"strings"
	"time"

	"shardstream/internal/mtls"
	"shardstream/internal/text"
)

const (
	// expiryNotice is how long before the first expiry the status has a note.
	expiryNotice = 60 * 24 * time.Hour
	// expiryWarning is how long before its expiry each certificate has its own finding. The alert
	// ShardstreamCertificateExpires uses the same time.
	expiryWarning = 14 * 24 * time.Hour

	renewalAdvice = "run 'shardstream certs renew' and install the new files (docs/deploy/tls.md); no restart is needed"
)

// A certificate belongs to a broker, a gateway or this command.
type certificate struct {
	holder string
	expiry time.Time
	// These are the severities within expiryWarning, and after the expiry.
	expiring, expired Severity
}

func (v *View) certificates() (all []certificate) {
	for _, b := range v.Meta.Brokers {
		if s := v.Nodes[b.NodeId].Status; s.GetTlsMode() != "" {
			all = append(all, certificate{"broker " + b.NodeId, time.UnixMilli(s.CertificateExpiryMs), Warning, Critical})
		}
	}
	for _, r := range sorted(v.gatewayReports()) {
		if r.CertificateExpiryMs != 0 {
			all = append(all, certificate{"gateway " + text.Printable([]byte(r.Name)), time.UnixMilli(r.CertificateExpiryMs), Note, Note})
		}
	}
	if v.TLS != nil {
		all = append(all, certificate{"this command (--certs)", v.TLS.Expiry(), Note, Critical})
	}
	return all
}

// expiringCertificates reports certificates that expire soon. Most are issued together, so the early note names only the first.
func (x *examiner) expiringCertificates() {
	var first *certificate
	for _, c := range x.v.certificates() {
		at := c.expiry.UTC().Format(time.RFC3339)
		switch left := time.Until(c.expiry); {
		case left < 0:
			x.find(c.expired, renewalAdvice, "the certificate of %s expired at %s: new connections fail", c.holder, at)
		case left < expiryWarning:
			x.find(c.expiring, renewalAdvice, "the certificate of %s expires at %s", c.holder, at)
		case left < expiryNotice && (first == nil || c.expiry.Before(first.expiry)):
			first = &c
		}
	}
	if first != nil {
		x.find(Note, "unless renewal is automatic, as with cert-manager, "+renewalAdvice,
			"the certificate of %s expires within 60 days, on %s", first.holder, first.expiry.UTC().Format(time.DateOnly))
	}
}

// faultyCertificates reports the servers whose certificates or gossip keys have become unusable on disk.
func (x *examiner) faultyCertificates() {
	const advice = "correct the error that the server's log names; until then, it uses its previous files, and can't restart"
	for _, b := range x.v.Meta.Brokers {
		s := x.v.Nodes[b.NodeId].Status
		if s.GetCertificatesFaulty() {
			x.find(Warning, advice, "the changed files of --certs have failed to load at broker %s", b.NodeId)
		}
		if s.GetGossipKeysFaulty() {
			x.find(Warning, advice, "the changed gossip keys have failed to load at broker %s", b.NodeId)
		}
	}
	for _, files := range []struct{ flag, name string }{{"certs", "--certs"}, {"tls-cert", "--tls-cert and --tls-key"}} {
		if names := x.v.gatewaysWithFaulty(files.flag); len(names) > 0 {
			x.find(Warning, advice, "the changed files of %s have failed to load at gateway %s", files.name, gatewayList(names))
		}
	}
}

// optionalTLS reports an unfinished move to TLS.
func (x *examiner) optionalTLS() {
	var open []string
	moving := false
	for _, b := range x.v.Meta.Brokers {
		s := x.v.Nodes[b.NodeId].Status
		if s != nil && s.TlsMode != string(mtls.Require) {
			open = append(open, b.NodeId)
		}
		if s.GetTlsMode() != "" {
			moving = true
		}
	}
	if moving && len(open) > 0 {
		x.find(Note, "finish the move to TLS with --tls-mode require (docs/deploy/tls.md)",
			"anyone can still call %s without a certificate", strings.Join(open, ", "))
	}
}
