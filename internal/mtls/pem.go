package mtls

import (
	"crypto/tls"
	"fmt"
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
	pair, err := tls.X509KeyPair(PEMText(cert), PEMText(key))
	if err != nil {
		return pair, fmt.Errorf("%w; both files must be in PEM, and the key must have no passphrase", err)
	}
	return pair, nil
}
