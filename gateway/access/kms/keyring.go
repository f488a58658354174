package kms

import (
	"cmp"
	"context"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"time"

	"shardstream/internal/reload"
	"shardstream/internal/yamlfile"
	"shardstream/stream"
)

// Keyring is a provider that has its keys in a file, which Watch follows. If the changed file is invalid, the keyring
// keeps the previous keys. If the file is missing, the keyring has no keys, so that no record is acknowledged
// whose key may be lost.
//
// A wrapped data key:
//
//	off size
//	  0    4  magic "SSK1"
//	  4    4  version of the key, little-endian
//	  8    1  length n of the key's id
//	  9    n  id
//	9+n   24  nonce, random
//	      32  data key, encrypted by XAES-256-GCM
//	      16  tag; authenticates also the context and all bytes before the nonce
type Keyring struct {
	path   string
	create bool
	logger *slog.Logger
	file   *reload.Files[keys]
}

// keys is the content of a keyring file. It is immutable.
type keys struct {
	file    *KeyringFile
	digest  string
	version uint64 // differs for each content that was read
}

// noKeys stands for a missing file.
var noKeys = &keys{file: &KeyringFile{}}

// OpenKeyring returns the keyring in a file. If create is set, the file may be missing;
// the first GenerateDataKey of a cluster then creates it with one key.
func OpenKeyring(path string, create bool, logger *slog.Logger) (*Keyring, error) {
	var version uint64
	parse := func(contents [][]byte) (*keys, error) {
		file, err := ParseKeyring(contents[0])
		if err != nil {
			return nil, fmt.Errorf("keyring %s: %w", path, err)
		}
		version++
		return &keys{file: file, digest: yamlfile.Digest(contents[0]), version: version}, nil
	}
	k := &Keyring{path: path, create: create, logger: logger}
	var err error
	if create {
		k.file, err = reload.OpenOptional(parse, path)
	} else {
		k.file, err = reload.Open(parse, path)
	}
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		logger.Warn("every user of this machine can read the keyring; run chmod 600 on it", "path", path)
	}
	return k, nil
}

// Watch applies the changes of the file until ctx ends.
func (k *Keyring) Watch(ctx context.Context) { k.file.Watch(ctx, k.logger, nil) }

// Faulty reports whether the file has become missing or invalid.
func (k *Keyring) Faulty() bool { return k.file.Stale() }

// Digest returns a hash of the keys in use.
func (k *Keyring) Digest() string { return k.current().digest }

// Version returns a number that changes with the keys.
func (k *Keyring) Version() uint64 { return k.current().version }

func (k *Keyring) current() *keys {
	if errors.Is(k.file.Err(), fs.ErrNotExist) {
		return noKeys
	}
	return cmp.Or(k.file.Current(), noKeys)
}

// make creates the file if it does not exist and k.create is set. Call make only if the cluster has
// never encrypted anything. After the first encryption, a missing file is a lost keyring, which the
// operator must restore.
func (k *Keyring) make() error {
	if !k.create || k.current() != noKeys {
		return nil
	}
	file := &KeyringFile{}
	if _, err := file.Add(time.Now()); err != nil {
		return err
	}
	switch err := file.Write(k.path, true); {
	case err == nil:
		k.logger.Info("created a keyring; encrypted records cannot be read without it", "path", k.path)
	case !errors.Is(err, fs.ErrExist):
		return fmt.Errorf("cannot create keyring %s: %w", k.path, err)
	}
	return nil
}

const wrappedMagic = "SSK1"

// GenerateDataKey returns a new data key, wrapped by the newest version of the key.
func (k *Keyring) GenerateDataKey(ctx context.Context, keyID string, c Context) (plain, wrapped []byte, err error) {
	if c.First {
		if err := k.make(); err != nil {
			return nil, nil, err
		}
	}
	k.file.Refresh(ctx) // the caller may have added or rotated the key a moment ago
	key, err := k.usable(keyID)
	if err != nil {
		return nil, nil, err
	}
	v := key.Versions[len(key.Versions)-1]
	aead, err := v.aead()
	if err != nil {
		return nil, nil, err
	}
	head := binary.LittleEndian.AppendUint32([]byte(wrappedMagic), v.Version)
	head = append(append(head, byte(len(key.ID))), key.ID...)
	plain, nonce := make([]byte, KeySize), make([]byte, nonceSize)
	rand.Read(plain) // never fails
	rand.Read(nonce)
	return plain, aead.Seal(append(head, nonce...), nonce, plain, c.bind(head)), nil
}

// Unwrap returns the plain data key. It ignores the key id, because an alias may belong
// to another key by now. The wrapped key names its key.
func (k *Keyring) Unwrap(_ context.Context, _ string, wrapped []byte, c Context) ([]byte, error) {
	const op = "kms.Unwrap"
	if len(wrapped) < 9 || string(wrapped[:4]) != wrappedMagic || len(wrapped) != 9+int(wrapped[8])+nonceSize+KeySize+tagSize {
		return nil, stream.Errorf(stream.Corrupt, op, "the data key was not wrapped by a keyring")
	}
	head, rest := wrapped[:9+int(wrapped[8])], wrapped[9+int(wrapped[8]):]
	id, number := string(head[9:]), binary.LittleEndian.Uint32(head[4:])
	key, err := k.usable(id)
	if err != nil {
		return nil, err
	}
	for _, v := range key.Versions {
		if v.Version != number {
			continue
		}
		aead, err := v.aead()
		if err != nil {
			return nil, err
		}
		plain, err := aead.Open(nil, rest[:nonceSize], rest[nonceSize:], c.bind(head))
		if err != nil {
			return nil, stream.Errorf(stream.Corrupt, op, "the data key was not wrapped by version %d of key %s for stream %s", number, id, c.Stream)
		}
		return plain, nil
	}
	return nil, refusal(NotFound, "Version %d of key '%s' does not exist", number, id)
}

// usable returns a key if it is enabled. The error texts are those of AWS KMS, if we know
// them.
func (k *Keyring) usable(keyID string) (*KeyringKey, error) {
	key := k.current().file.Find(keyID)
	if key == nil {
		name, alias, ok := parseKeyID(keyID)
		switch {
		case !ok:
			return nil, refusal(NotFound, "Invalid keyId '%s'", keyID)
		case alias:
			return nil, refusal(NotFound, "Alias alias/%s is not found.", name)
		}
		return nil, refusal(NotFound, "Key '%s' does not exist", name)
	}
	switch key.State {
	case StateDisabled:
		return nil, refusal(Disabled, "%s is disabled.", key.ID)
	case StatePendingDeletion:
		return nil, refusal(InvalidState, "%s is pending deletion.", key.ID)
	}
	return key, nil
}

func (v KeyVersion) aead() (cipher.AEAD, error) {
	material, err := base64.StdEncoding.DecodeString(v.Material)
	if err != nil {
		return nil, err
	}
	return NewXAES(material)
}

// bind returns the data that the AEAD authenticates in addition to the data key: the head
// of the wrapped key, and the context.
func (c Context) bind(head []byte) []byte {
	out := make([]byte, 0, len(head)+8+len(c.Cluster)+len(c.Stream))
	out = append(out, head...)
	for _, s := range []string{c.Cluster, c.Stream} {
		out = append(binary.LittleEndian.AppendUint32(out, uint32(len(s))), s...)
	}
	return out
}

// aliasOfService is the alias of the key that AWS manages for Kinesis. In a keyring, it
// stands for the default key.
const aliasOfService = "aws/kinesis"

// parseKeyID parses a key id: the id of a key, "alias/NAME", or the ARN of either. It
// ignores the region and the account of an ARN, because a keyring has neither.
func parseKeyID(text string) (name string, alias, ok bool) {
	name = text
	if rest, isARN := strings.CutPrefix(text, "arn:"); isARN {
		parts := strings.SplitN(rest, ":", 5) // partition, service, region, account, resource
		if len(parts) != 5 || parts[1] != "kms" {
			return "", false, false
		}
		name = parts[4]
		if id, isKey := strings.CutPrefix(name, "key/"); isKey {
			return id, false, keyIDPattern.MatchString(id)
		}
		if !strings.HasPrefix(name, "alias/") {
			return "", false, false
		}
	}
	name, alias = strings.CutPrefix(name, "alias/")
	if alias {
		return name, true, aliasPattern().MatchString(name)
	}
	return name, false, keyIDPattern.MatchString(name)
}
