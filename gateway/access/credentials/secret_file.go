package credentials

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"shardstream/internal/reload"
	"shardstream/internal/yamlfile"
)

// unreadSecret begins the secret of a key whose file is not read. No client can know it. The file's path follows, so that a
// comparison of two sets sees a changed path as a changed secret.
var unreadSecret = rand.Text()

// resolve returns the path of a file that the credentials file names.
func (settings Settings) resolve(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(settings.Dir, path)
}

// readSecret returns the secret in a file. Its errors omit the path, which may be a secret in the wrong field.
func readSecret(from reload.Sources, path string) (string, error) {
	text, err := from.Read(path)
	if err != nil {
		return "", cmp.Or(errors.Unwrap(err), err)
	}
	secret := strings.TrimSpace(text)
	switch {
	case secret == "":
		return "", errors.New("it is empty")
	case !utf8.ValidString(secret) || strings.ContainsFunc(secret, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }):
		return "", errSecretForm
	case len(secret) > 1 && strings.ContainsAny(secret[:1], `"'`) && strings.HasSuffix(secret, secret[:1]):
		return "", errSecretForm
	}
	return secret, nil
}

var errSecretForm = errors.New("it must contain only the secret, on one line, without spaces or quotes")

// setSecretFromFile sets the secret of a key that has a secret-key-file. An unusable file never leaves the key its previous
// secret, which the operator may have tried to replace.
func (s *Set) setSecretFromFile(c *Credential) error {
	c.Secret.Key = fmt.Sprintf("%s%x", unreadSecret, c.secretFile)
	if !s.settings.CheckFiles {
		return nil
	}
	secret, err := readSecret(s.sources, c.secretFile)
	if err == nil {
		c.Secret.Key = secret
	} else if !s.settings.Baseline {
		return missingf("line %d: can't use the secret-key-file of %s: %v", c.secretLine(), c.AccessKey, err)
	}
	return nil
}

func (c *Credential) secretHasLeftItsFile() bool {
	if c.secretFile == "" {
		return false
	}
	secret, err := readSecret(make(reload.Sources), c.secretFile)
	return err != nil || secret != c.Secret.Key
}

// Sources returns the files that the credentials file names, as they were read.
func (s *Set) Sources() reload.Sources { return s.sources }

// FilesWithSecrets returns the sorted paths of the files that contain secrets. own is the path of the credentials file.
func (s *Set) FilesWithSecrets(own string) []string {
	paths := make(map[string]bool)
	for _, c := range s.byKey {
		paths[cmp.Or(c.secretFile, own)] = true
	}
	return slices.Sorted(maps.Keys(paths))
}

// Digest is like yamlfile.Digest for the credentials file, and also covers the secrets in other files.
func (s *Set) Digest() string {
	digest := yamlfile.Digest(s.text)
	for _, name := range slices.Sorted(maps.Keys(s.byKey)) {
		if c := s.byKey[name]; c.secretFile != "" {
			sum := sha256.Sum256([]byte(digest + c.Secret.Key))
			digest = string(sum[:])
		}
	}
	return digest
}
