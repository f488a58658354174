package deployment

import (
	"crypto/x509"
	"encoding/pem"
	"slices"

	"shardstream/internal/loss"
)

// checkRotation detects a bundle that skips a step of a CA rotation. The other brokers probably still have the same step as
// this broker. So the old CA file must accept the new certificate, and the new CA file the old certificate. Each step changes
// both files, so there is nothing to check if either is unchanged.
func (in Installer) checkRotation(changes []change) error {
	find := func(name string) change {
		if i := slices.IndexFunc(changes, func(c change) bool { return c.name == name }); i >= 0 {
			return changes[i]
		}
		return change{}
	}
	ca, cert := find("broker/ca.crt"), find("broker/tls.crt")
	if !trusts(ca.old, cert.old) { // a file is unchanged, or the broker is already cut off, as after an expiry
		return nil
	}
	if trusts(ca.old, cert.content) && trusts(ca.content, cert.old) {
		return nil
	}
	skipped := loss.Named(lostQuorum, "the bundle skips a step of a CA rotation, so this machine could not communicate with machines "+
		"that have its current bundle. Install the skipped step's bundle on all machines first. If that bundle is gone, the cluster "+
		"can be unavailable until all machines have this one. If the other machines already have it, proceeding is safe")
	return loss.Check([]loss.Loss{skipped}, in.AcceptLoss)
}

// trusts reports whether a certificate is valid for a holder of the CAs. Both are in PEM.
func trusts(authorities, certificate []byte) bool {
	block, _ := pem.Decode(certificate)
	if block == nil {
		return false
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return false
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authorities)
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return err == nil
}
