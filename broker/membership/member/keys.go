package member

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"shardstream/internal/mtls"
	"shardstream/internal/reload"
)

// Keys holds the keys of gossip, from a file with one key on each line. The first key encrypts, and
// all keys decrypt.
type Keys struct {
	mode mtls.Mode
	file *reload.Files[[][]byte]
	ring *memberlist.Keyring
}

// OpenKeys reads a file of keys. mode decides whether the node still sends or accepts gossip without
// encryption. Run Watch to follow changes of the file.
func OpenKeys(path string, mode mtls.Mode) (*Keys, error) {
	file, err := reload.Open(parseKeys, path)
	if err != nil {
		return nil, err
	}
	file.Revoke = keysStillIn
	keys := *file.Current()
	ring, err := memberlist.NewKeyring(keys, keys[0])
	return &Keys{mode, file, ring}, err
}

var errKeys = errors.New("want one gossip key on each line: 16, 24 or 32 bytes in hex or base64 (try openssl rand -hex 32)")

func parseKeys(contents [][]byte) (*[][]byte, error) {
	var keys [][]byte
	for word := range strings.FieldsSeq(string(contents[0])) {
		key, err := decodeKey(word)
		if err != nil || memberlist.ValidateKey(key) != nil {
			return nil, errKeys
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, errKeys
	}
	return &keys, nil
}

func decodeKey(word string) ([]byte, error) {
	if key, err := hex.DecodeString(word); err == nil {
		return key, nil
	}
	return base64.StdEncoding.DecodeString(word)
}

// keysStillIn returns the keys that an invalid file still lists. If it lists none, all stay, because gossip needs a key.
func keysStillIn(keys *[][]byte, text []byte) *[][]byte {
	listed := make(map[string]bool)
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsSeq(line) {
			key, _ := decodeKey(word)
			listed[string(key)] = true
		}
	}
	kept := slices.DeleteFunc(slices.Clone(*keys), func(key []byte) bool { return !listed[string(key)] })
	if len(kept) == 0 {
		return keys
	}
	return &kept
}

// Current returns the keys, the encrypting key first.
func (k *Keys) Current() [][]byte { return *k.file.Current() }

// Stale reports whether the file has become unusable, so that the broker could not start again.
func (k *Keys) Stale() bool { return k.file.Stale() }

// Watch follows changes of the file until ctx ends.
func (k *Keys) Watch(ctx context.Context, logger *slog.Logger) { k.file.Watch(ctx, logger, k.install) }

// install changes the ring to these keys. No call can fail, because parseKeys has checked the keys.
func (k *Keys) install(keys *[][]byte) {
	// RemoveKey shifts the following keys in a slice that gossip may be reading. Each UseKey moves a
	// wanted key to the front, so that RemoveKey only gets the last key.
	for _, key := range slices.Backward(*keys) {
		_ = k.ring.AddKey(key)
		_ = k.ring.UseKey(key)
	}
	for _, old := range slices.Backward(k.ring.GetKeys()) {
		if !slices.ContainsFunc(*keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			_ = k.ring.RemoveKey(old)
		}
	}
}
