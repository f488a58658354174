package model

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/test/harness/proctest"
)

// secretMark ends the value of each record that was put into an encrypted stream.
const secretMark = "/secret"

const keyAlias = "alias/model"

// encryption starts and stops the encryption of streams, and rotates their key.
func encryption(w *world) {
	ctx, keyring, key := w.t.Context(), w.Path("keyring.yaml"), keyAlias
	_, err := w.Run(w.t.Context(), "keyring", "init", keyring, "--alias", key)
	w.must(err)
	w.GatewayFlags = append(w.GatewayFlags, "--kms-keyring", keyring)

	encrypt := func(s *stream) {
		_, err := w.api.StartStreamEncryption(ctx, &kinesis.StartStreamEncryptionInput{StreamName: &s.name, EncryptionType: types.EncryptionTypeKms, KeyId: &key})
		w.must(err)
		proctest.AwaitActive(w.t, w.api, s.name)
		s.encrypted = true
	}
	isEncrypted := func(s *stream) bool { return s.encrypted }
	w.offerOn("encrypt a stream", 2, func(s *stream) bool { return !s.encrypted }, encrypt)
	w.offerOn("rotate a stream's key", 1.5, isEncrypted, func(s *stream) {
		_, err := w.Run(w.t.Context(), "keyring", "rotate", keyring, key)
		w.must(err)
		encrypt(s)
	})
	w.offerOn("stop encrypting a stream", 0.5, isEncrypted, func(s *stream) {
		_, err := w.api.StopStreamEncryption(ctx, &kinesis.StopStreamEncryptionInput{StreamName: &s.name, EncryptionType: types.EncryptionTypeKms, KeyId: &key})
		w.must(err)
		s.encrypted = false
	})
	w.guarantee("backups and the archive never have an encrypted record in plain form", func() {
		for path, content := range w.objects(w.Path("copies")) {
			if bytes.Contains(w.unpacked(path, content), []byte(secretMark)) {
				w.failf("%s has one", path)
			}
		}
	})
}

// unpacked returns a file's content. If it is a chunk, no compression hides its text.
func (w *world) unpacked(path string, content []byte) (text []byte) {
	c, ok := chunk.Parse(filepath.Base(path))
	if !ok {
		return content
	}
	batches, ok := c.Batches(content)
	if !ok {
		w.failf("%s is damaged", path)
	}
	for _, b := range batches {
		plain, err := b.Plain()
		w.must(err)
		text = append(text, plain...)
	}
	return text
}

// objects returns the content of the files below a directory, by path. Files may come and go meanwhile.
func (w *world) objects(dir string) map[string][]byte {
	found := map[string][]byte{}
	w.must(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			found[path], err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			delete(found, path)
			return nil
		}
		return err
	}))
	return found
}
