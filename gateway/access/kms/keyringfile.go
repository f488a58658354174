package kms

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
	"uuid"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/durable"
	"shardstream/internal/lazy"
	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// KeyringFile is the content of a keyring file, in YAML.
type KeyringFile struct {
	// Default is the id of the key for alias/aws/kinesis. It may be empty.
	Default string       `yaml:"default,omitempty"`
	Keys    []KeyringKey `yaml:"keys"`
}

// KeyringKey is a key that wraps data keys.
type KeyringKey struct {
	ID      string   `yaml:"id"`
	Aliases []string `yaml:"aliases,omitempty,flow"` // without "alias/"
	State   KeyState `yaml:"state"`
	// Versions has the key's material, the newest last. The newest version wraps new data
	// keys. The others unwrap the data keys that they have wrapped.
	Versions []KeyVersion `yaml:"versions"`
}

// KeyVersion is the material of a key from one rotation to the next.
type KeyVersion struct {
	Version  uint32    `yaml:"version"`
	Created  time.Time `yaml:"created,omitempty"`
	Material string    `yaml:"material"` // base64 of KeySize bytes
}

// KeyState is the state of a key. Only an enabled key can be used.
type KeyState string

// StateDisabled and StatePendingDeletion differ only in the error that clients get.
const (
	StateEnabled         KeyState = "enabled"
	StateDisabled        KeyState = "disabled"
	StatePendingDeletion KeyState = "pending-deletion"
)

var (
	keyIDPattern = regexp.MustCompile(`^[A-Za-z0-9-]{1,64}$`)
	aliasPattern = lazy.Regexp(`^[A-Za-z0-9/_-]{1,250}$`)
)

const keyringHead = `# A keyring of Shardstream. Its keys wrap the data keys of encrypted streams.
# Anyone who has this file can decrypt the records. Without it, they are lost.
`

// ParseKeyring parses the text of a keyring file. It refuses unknown fields. Errors have one line and
// contain no key material.
func ParseKeyring(text []byte) (*KeyringFile, error) {
	f := &KeyringFile{}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, errors.New("the file is empty")
	}
	if err := yamlfile.Decode(text, "keys", f); err != nil {
		return nil, err
	}
	for i, k := range f.Keys {
		f.Keys[i].State = KeyState(values.Word(string(k.State)))
	}
	if err := f.check(); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *KeyringFile) check() error {
	ids, aliases := map[string]bool{}, map[string]bool{}
	for i := range f.Keys {
		k := &f.Keys[i]
		switch {
		case !keyIDPattern.MatchString(k.ID):
			return fmt.Errorf("key %d: an id is 1 to 64 letters, digits or '-'", i+1)
		case ids[k.ID]:
			return fmt.Errorf("key %s occurs twice", k.ID)
		case k.State != StateEnabled && k.State != StateDisabled && k.State != StatePendingDeletion:
			return fmt.Errorf("key %s: the state is %s, %s or %s", k.ID, StateEnabled, StateDisabled, StatePendingDeletion)
		case len(k.Versions) == 0:
			return fmt.Errorf("key %s has no versions", k.ID)
		}
		ids[k.ID] = true
		for _, a := range k.Aliases {
			switch {
			case !aliasPattern().MatchString(a) || strings.HasPrefix(a, "aws/"):
				return fmt.Errorf("key %s: an alias is 1 to 250 letters, digits, '/', '_' or '-', without \"alias/\" and not below \"aws/\"", k.ID)
			case aliases[a]:
				return fmt.Errorf("alias %s occurs twice", a)
			}
			aliases[a] = true
		}
		for j, v := range k.Versions {
			increases := j == 0 || v.Version > k.Versions[j-1].Version
			if v.Version == 0 || !increases {
				return fmt.Errorf("key %s: version numbers must be positive and increase", k.ID)
			}
			if material, err := base64.StdEncoding.DecodeString(v.Material); err != nil || len(material) != KeySize {
				return fmt.Errorf("key %s: the material of version %d is not the base64 of %d bytes", k.ID, v.Version, KeySize)
			}
		}
	}
	if f.Default != "" && !ids[f.Default] {
		return fmt.Errorf("the default key %s does not exist", f.Default)
	}
	return nil
}

// Add adds a new enabled key with these aliases, and returns it. The first key of a
// keyring becomes the default.
func (f *KeyringFile) Add(now time.Time, aliases ...string) (*KeyringKey, error) {
	f.Keys = append(f.Keys, KeyringKey{
		ID: uuid.New().String(), Aliases: aliases, State: StateEnabled, Versions: []KeyVersion{newVersion(1, now)},
	})
	if len(f.Keys) == 1 {
		f.Default = f.Keys[0].ID
	}
	return &f.Keys[len(f.Keys)-1], f.check()
}

func newVersion(number uint32, now time.Time) KeyVersion {
	material := make([]byte, KeySize)
	rand.Read(material) // never fails
	return KeyVersion{Version: number, Created: now.UTC().Truncate(time.Second), Material: base64.StdEncoding.EncodeToString(material)}
}

// Find returns the key for a key id in any form, nil if there is none.
func (f *KeyringFile) Find(keyID string) *KeyringKey {
	name, alias, ok := parseKeyID(keyID)
	if !ok {
		return nil
	}
	i := slices.IndexFunc(f.Keys, func(k KeyringKey) bool {
		switch {
		case !alias:
			return k.ID == name
		case name == aliasOfService:
			return k.ID == f.Default
		}
		return slices.Contains(k.Aliases, name)
	})
	if i < 0 {
		return nil
	}
	return &f.Keys[i]
}

// Rotate adds a version to the key. That version wraps all new data keys.
func (k *KeyringKey) Rotate(now time.Time) {
	k.Versions = append(k.Versions, newVersion(k.Versions[len(k.Versions)-1].Version+1, now))
}

// ReadKeyringFile reads a keyring file. If the file is missing, the error wraps fs.ErrNotExist.
func ReadKeyringFile(path string) (*KeyringFile, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f, err := ParseKeyring(text)
	if err != nil {
		return nil, fmt.Errorf("keyring %s: %w", path, err)
	}
	return f, nil
}

// Write writes the keyring atomically and durably. If create is set, the file must not exist
// (fs.ErrExist), and only its owner can read it. Otherwise Write replaces the file and
// keeps its owner and mode.
func (f *KeyringFile) Write(path string, create bool) error {
	if err := f.check(); err != nil {
		return err
	}
	body, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	text := append([]byte(keyringHead), body...)
	if create {
		return durable.Create(path, text)
	}
	return durable.Replace(path, text, func(f *os.File) error { return sameAccess(f, path) })
}

// sameAccess sets the owner and mode of f to those of the file at path. Often root edits
// a keyring, and a gateway that is not root must still be able to read it.
func sameAccess(f *os.File, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && int(owner.Uid) != os.Geteuid() {
		if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	return f.Chmod(info.Mode().Perm())
}
