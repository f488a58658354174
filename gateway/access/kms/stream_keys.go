package kms

import (
	"context"
	"crypto/cipher"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// StreamKeys opens the data keys that the metadata has for streams.
type StreamKeys struct {
	*Keys
	UpToDate func(context.Context) (*metadata.View, error) // returns metadata with every committed change
}

// Open returns the cipher for one of the stream's data keys. It fails with
// Kind Corrupt if k is nil, and otherwise with the errors of Keys.Get.
func (s StreamKeys) Open(ctx func() context.Context, m *metadata.View, v *metadata.Stream, k *pb.DataKey) (cipher.AEAD, error) {
	if k == nil {
		return nil, stream.Errorf(stream.Corrupt, "gateway.OpenKey", "the metadata of stream %s does not have the data key", v.Name)
	}
	return s.Get(ctx, StoredKey(m.Cluster, v.Stream, k))
}

// StoredKey returns one of a stream's data keys with the context in which it was wrapped.
func StoredKey(cluster *pb.ClusterInfo, s *pb.Stream, k *pb.DataKey) DataKey {
	return DataKey{
		KeyID: k.GetKeyId(), Wrapped: k.GetWrapped(),
		Context: Context{Cluster: metadata.WrappedIn(cluster, k), Stream: metadata.WrappedFor(s, k)},
	}
}

// Check fails unless the key service allows the use of one of the stream's data keys. Number 0 means no encryption.
func (s StreamKeys) Check(ctx context.Context, m *metadata.View, v *metadata.Stream, number uint32) error {
	if number == 0 {
		return nil
	}
	_, err := s.Open(func() context.Context { return ctx }, m, v, v.FindDataKey(number))
	return err
}

// Encrypt returns a copy of a batch that is encrypted with the stream's newest data key. v must have a data key.
func (s StreamKeys) Encrypt(ctx context.Context, m *metadata.View, v *metadata.Stream, b stream.Batch) (stream.Batch, error) {
	k := v.DataKeys[len(v.DataKeys)-1]
	key, err := s.Open(func() context.Context { return ctx }, m, v, k)
	if err != nil {
		return nil, err
	}
	return b.EncryptCopy(key, k.Id), nil
}

// Decrypt returns a decrypted copy of a batch. If v lacks the batch's data key,
// Decrypt checks up-to-date metadata, because another gateway may already use a
// newer key.
func (s StreamKeys) Decrypt(ctx context.Context, m *metadata.View, v *metadata.Stream, b stream.Batch) (stream.Batch, error) {
	k := v.FindDataKey(b.DataKey())
	if k == nil {
		newer, err := s.UpToDate(ctx)
		if err != nil {
			return nil, err
		}
		if now := newer.Stream(v.Id); now != nil {
			k = now.FindDataKey(b.DataKey())
		}
	}
	key, err := s.Open(func() context.Context { return ctx }, m, v, k)
	if err != nil {
		return nil, err
	}
	return b.Decrypt(nil, key)
}
