package mtls

import (
	"bytes"
	"crypto/tls"
	"errors"
	"strings"

	"shardstream/internal/values"
)

// PEMText returns a file as package pem can read it. Files that were joined with cat can have a byte order
// mark before each block, and pem would silently skip those blocks.
func PEMText(file []byte) []byte {
	return []byte(strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(string(values.TextOf(file))))
}

// ParsePair parses the files of a certificate chain and its private key.
func ParsePair(cert, key []byte) (tls.Certificate, error) {
	cert, key = PEMText(cert), PEMText(key)
	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err == nil:
	case len(cert) == 0 || len(key) == 0:
		err = errors.New("the certificate file or the private key file is empty")
	case bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")):
		err = errors.New("the private key is encrypted: remove its passphrase with 'openssl pkey -in OLD -out NEW'")
	case !bytes.Contains(cert, []byte("-----BEGIN ")):
		err = errors.New("the certificate is not in PEM: convert DER with 'openssl x509 -inform der -in OLD -out NEW'")
	case !bytes.Contains(key, []byte("-----BEGIN ")):
		err = errors.New("the private key is not in PEM: convert DER with 'openssl pkey -inform der -in OLD -out NEW'")
	case strings.Contains(err.Error(), "asn1:"):
		err = errors.New("the private key is corrupt, or is not an RSA, ECDSA or Ed25519 key in PKCS #1, PKCS #8 or SEC 1")
	}
	return pair, err
}
