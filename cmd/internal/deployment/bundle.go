// Package deployment generates the files of a cluster on the operator's workstation, and installs them on its machines.
//
// The workstation's directory has the CA, the list of machines, and the files that the operator edits. Generate derives
// one bundle per machine from them, and Installer applies a bundle. Either completes an interrupted run when it runs again.
//
// Generate is the command "cluster init", and Installer is "cluster install". Each machine runs a broker and a gateway as
// systemd units. These terms recur:
//   - The plan is the list of machines (plan.go). A rehearsal is a plan for localhost alone (rehearsal.go).
//   - A bundle is an archive with one machine's settings, certificates and access keys. It can also have extra files, which the
//     operator supplies (files.go).
//   - The receipt is a machine's record of its last installation (receipt.go). It tells local edits from changes in a bundle.
//   - A keyring is a file with the master keys of encrypted streams. The installer checks that none of them gets lost
//     (keycheck.go).
//   - A loss is a harmful side effect, which the operator must accept by its name with --accept-loss (package loss).
package deployment

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// These paths are relative to ConfigDir, and are also the names in a bundle.
const (
	manifestFile  = "bundle.json"
	BrokerConfig  = "broker.yaml"
	GatewayConfig = "gateway.yaml"
	bundledKeys   = "keys/keys.yaml"
	bundledRoles  = "keys/roles.yaml"
)

const (
	ConfigDir     = "/etc/shardstream"
	brokerUser    = "shardstream"
	gatewayUser   = "shardstream-gateway"
	maxBundleSize = 64 << 20 // decompressed
)

// owners lists the files that every bundle has, each with the only user that may read it.
var owners = map[string]string{
	BrokerConfig:        brokerUser,
	"broker/ca.crt":     brokerUser,
	"broker/gossip.key": brokerUser,
	"broker/tls.crt":    brokerUser,
	"broker/tls.key":    brokerUser,
	GatewayConfig:       gatewayUser,
	"gateway/ca.crt":    gatewayUser,
	"gateway/tls.crt":   gatewayUser,
	"gateway/tls.key":   gatewayUser,
	bundledKeys:         gatewayUser,
	bundledRoles:        gatewayUser,
}

// Manifest identifies a bundle.
type Manifest struct {
	Deployment string `json:"deployment"` // a random ID which, unlike the CA, never changes
	Host       string `json:"host"`
	// Revisions has a digest of each version of the deployment, from the oldest to this bundle's. A counter or a
	// timestamp would not expose a bundle from an outdated copy of the directory, which may contain a revoked key.
	Revisions []string `json:"revisions"`
}

// follows reports whether m has the same revision as old, or one that derives from it.
func (m Manifest) follows(old Manifest) bool {
	return len(m.Revisions) >= len(old.Revisions) && slices.Equal(m.Revisions[:len(old.Revisions)], old.Revisions)
}

// Bundle has the configuration and the secrets of one machine.
type Bundle struct {
	Manifest
	Files map[string][]byte
}

// encode returns the bundle as a tar.gz file, which depends only on the bundle's content.
func (b Bundle) encode() ([]byte, error) {
	files := maps.Clone(b.Files)
	files[manifestFile] = toJSON(b.Manifest)
	var out bytes.Buffer
	compressor := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressor)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(files[name]))}); err != nil {
			return nil, err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressor.Close())
	return out.Bytes(), err
}

// ReadBundle decodes a bundle, and checks that it is complete.
func ReadBundle(r io.Reader) (b Bundle, err error) {
	b.Files, err = readArchive(r)
	if err != nil {
		return b, fmt.Errorf("this is not an intact bundle (%w): use a file that 'cluster init' has written to its directory bundles", err)
	}
	if json.Unmarshal(b.Files[manifestFile], &b.Manifest) != nil || b.Deployment == "" || b.Host == "" {
		return b, fmt.Errorf("this archive is not a bundle of 'cluster init': it has no valid %s", manifestFile)
	}
	delete(b.Files, manifestFile)
	for name := range b.Files {
		if ownerOf(name) == "" {
			return b, fmt.Errorf("the bundle has the unknown file %q: upgrade this machine to the release that created the bundle", name)
		}
	}
	for name := range owners {
		if len(b.Files[name]) == 0 {
			return b, fmt.Errorf("the bundle lacks %s", name)
		}
	}
	return b, nil
}

func readArchive(r io.Reader) (map[string][]byte, error) {
	decompressor, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(decompressor, maxBundleSize)) // gzip verifies its checksum only at the end
	if err != nil {
		return nil, err
	}
	if len(content) == maxBundleSize {
		return nil, errors.New("it is too large")
	}
	files := make(map[string][]byte)
	archive := tar.NewReader(bytes.NewReader(content))
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		if header.Typeflag != tar.TypeReg {
			return nil, fmt.Errorf("%q is not a regular file", header.Name)
		}
		files[header.Name], err = io.ReadAll(io.LimitReader(archive, maxBundleSize))
		if err != nil {
			return nil, err
		}
	}
}

func digest(content []byte) string { return fmt.Sprintf("%.16x", sha256.Sum256(content)) }

func toJSON(v any) []byte {
	text, _ := json.MarshalIndent(v, "", "  ") // no type of this package can fail
	return append(text, '\n')
}
